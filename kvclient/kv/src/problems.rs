//! The failures of a command that handles several items, of which a bad one must not block the
//! others.

use crate::Failure;

/// The failures so far.
#[derive(Default)]
pub(crate) struct Problems(Vec<Failure>);

impl Problems {
    pub(crate) fn add(&mut self, failure: Failure) {
        self.0.push(failure);
    }

    /// Returns the result of one item, or records its failure.
    pub(crate) fn check<T>(&mut self, result: Result<T, Failure>) -> Option<T> {
        result.map_err(|failure| self.add(failure)).ok()
    }

    /// Handles the items in order. If the cluster fails, the rest is only named, because each
    /// would take another timeout.
    pub(crate) async fn for_each(
        items: &[String],
        handle: impl AsyncFn(&String) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut problems = Problems::default();
        for (index, item) in items.iter().enumerate() {
            let failure = match handle(item).await {
                Ok(()) => continue,
                Err(failure) => prefixed(failure, &format!("{item}: ")),
            };
            let rest = &items[index + 1..];
            if matches!(failure, Failure::Cluster(_)) && !rest.is_empty() {
                let message = format!("{failure}. Not attempted: {}", rest.join(", "));
                problems.add(Failure::Cluster(message));
                break;
            }
            problems.add(failure);
        }
        problems.finish()
    }

    /// Returns all failures as one, with the highest of their exit codes.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        let Some(worst) = self.0.iter().max_by_key(|failure| exit_code(failure)) else {
            return Ok(());
        };
        let lines: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        Err(with_message(worst, lines.join("\n")))
    }
}

/// Returns the exit code for a failure.
pub(crate) fn exit_code(failure: &Failure) -> u8 {
    match failure {
        Failure::No(_) => 1,
        Failure::Usage(_) => 2,
        Failure::Cluster(_) => 3,
    }
}

/// Puts text in front of a failure's message.
pub(crate) fn prefixed(failure: Failure, prefix: &str) -> Failure {
    with_message(&failure, format!("{prefix}{failure}"))
}

/// Returns a failure of the same kind.
pub(crate) fn with_message(failure: &Failure, message: String) -> Failure {
    match failure {
        Failure::No(_) => Failure::No(message),
        Failure::Usage(_) => Failure::Usage(message),
        Failure::Cluster(_) => Failure::Cluster(message),
    }
}
