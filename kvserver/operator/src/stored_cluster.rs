//! A cluster's resource before it is parsed. The schema admits values that are invalid in a
//! [`RaftCluster`], and one such resource must not make the list of all of them unreadable.

use crate::refusal::{Reason, StepRefusal};
use crate::resource::{RaftCluster, Spec, Status};
use k8s_openapi::api::core::v1::ResourceRequirements;
use serde::Deserialize;
use serde_json::Value;

pub(crate) type StoredCluster = RaftCluster<Value, Value>;

impl StoredCluster {
    pub(crate) fn parse_spec(&self) -> Result<Spec, StepRefusal> {
        Spec::deserialize(&self.spec).map_err(|error| {
            // The error names no field. This is the only one that the schema does not check.
            let resources = Option::<ResourceRequirements>::deserialize(&self.spec["resources"]);
            let field = if resources.is_err() { "spec.resources" } else { "the spec" };
            let message = format!("cannot read {field}: {error}. Check its values and indentation");
            StepRefusal { reason: Reason::InvalidSpec, message }
        })
    }

    /// Returns the resource with this spec. Without one, it is only good for reporting.
    pub(crate) fn with_spec(self, spec: Option<Spec>) -> RaftCluster {
        // The status repeats the mode, and must not call a lesson safe.
        let mode = self.spec["mode"].as_str().unwrap_or_default().to_owned();
        RaftCluster {
            api_version: self.api_version,
            kind: self.kind,
            metadata: self.metadata,
            spec: spec.unwrap_or(Spec { mode, ..Spec::default() }),
            // The next round overwrites a status that is invalid.
            status: self.status.and_then(|status| Status::deserialize(status).ok()),
        }
    }
}
