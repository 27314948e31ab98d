//! A cluster's resource before it is parsed. The schema admits values that are invalid in a
//! [`RaftCluster`], and one such resource must not make the list of all of them unreadable.

use crate::refusal::StepRefusal;
use crate::resource::{RaftCluster, Spec, Status};
use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use kube::core::NamespaceResourceScope;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoredCluster {
    metadata: ObjectMeta,
    spec: Value,
    status: Value,
}

impl StoredCluster {
    pub(crate) fn parse_spec(&self) -> Result<Spec, StepRefusal> {
        Spec::deserialize(&self.spec).map_err(|error| {
            // The error names no field. This is the only one that the schema does not check.
            let resources = Option::<ResourceRequirements>::deserialize(&self.spec["resources"]);
            let field = if resources.is_err() { "spec.resources" } else { "the spec" };
            let message = format!("cannot read {field}: {error}. Check its values and indentation");
            StepRefusal { reason: "InvalidSpec", message }
        })
    }

    /// Returns the resource with this spec. Without one, it is only good for reporting.
    pub(crate) fn with_spec(self, spec: Option<Spec>) -> RaftCluster {
        // The status repeats the mode, and must not call a lesson safe.
        let mode = self.spec["mode"].as_str().unwrap_or_default().to_owned();
        RaftCluster {
            api_version: RaftCluster::api_version(&()).into_owned(),
            kind: RaftCluster::kind(&()).into_owned(),
            metadata: self.metadata,
            spec: spec.unwrap_or(Spec { mode, ..Spec::default() }),
            // The next round overwrites a status that is invalid.
            status: Status::deserialize(self.status).ok(),
        }
    }
}

impl Resource for StoredCluster {
    type DynamicType = ();
    type Scope = NamespaceResourceScope;

    fn kind(_: &()) -> Cow<'_, str> {
        RaftCluster::kind(&())
    }

    fn group(_: &()) -> Cow<'_, str> {
        RaftCluster::group(&())
    }

    fn version(_: &()) -> Cow<'_, str> {
        RaftCluster::version(&())
    }

    fn plural(_: &()) -> Cow<'_, str> {
        RaftCluster::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
