//! Tables: tests that try every case of one kind, and so do not depend on a seed.
//!
//! Decision: every row is an ordinary judged run. Rejected: a search without a trace, as in lab 2,
//! because a project's rules need the trace.

use crate::cluster::Cluster;
use labrpc::LocalBoxFuture;
use scenario::{Abort, Ending, Run};
use tracecheck::Verdict;

/// What a test does with the cluster of one run.
pub(crate) type Story = Box<dyn FnOnce(Cluster) -> LocalBoxFuture<'static, ()>>;

/// One case of a [table](crate::Test::table). It gets a new cluster.
pub struct Row {
    description: String,
    servers: Option<u8>,
    story: Story,
}

impl Row {
    /// Creates a row. If it fails, the report includes its description, which is a sentence.
    pub fn new<F>(description: impl Into<String>, body: impl FnOnce(Cluster) -> F + 'static) -> Row
    where
        F: Future<Output = ()> + 'static,
    {
        let story = Box::new(move |cluster| Box::pin(body(cluster)) as _);
        Row { description: description.into(), servers: None, story }
    }

    /// Sets the number of servers, in place of the test's.
    #[must_use]
    pub fn servers(self, servers: u8) -> Row {
        Row { servers: Some(servers), ..self }
    }
}

/// Plays rows until one fails. Returns the run of that row, or of the last one.
pub(crate) fn play_all(
    rows: Vec<Row>,
    required_rules: &[&str],
    play: impl Fn(Option<u8>, Story) -> Run,
) -> Run {
    let mut last_run = None;
    for Row { description, servers, story } in rows {
        let mut run = play(servers, story);
        if !has_passed(&run, required_rules) {
            name_row(&mut run.ending, &description);
            return run;
        }
        last_run = Some(run);
    }
    last_run.expect("a table needs at least one row")
}

fn has_passed(run: &Run, required_rules: &[&str]) -> bool {
    matches!(run.ending, Ending::Completed)
        && run.verdicts.iter().all(|(rule, verdict)| match verdict {
            Verdict::Pass(1..) => true,
            Verdict::Fail(_) | Verdict::Unknown(_) => false,
            _ => !required_rules.contains(&rule.id),
        })
}

fn name_row(ending: &mut Ending, description: &str) {
    let prefix = format!("{description} ");
    match ending {
        Ending::Violation(failure) => failure.sentence.insert_str(0, &prefix),
        Ending::Expectation(failure) => failure.sentence.insert_str(0, &prefix),
        Ending::Aborted(Abort::Deadlock(text) | Abort::Livelock(text) | Abort::TimeUp(text)) => {
            text.insert_str(0, &prefix);
        }
        Ending::Aborted(Abort::Panic { message, .. }) => *message += &format!(". {description}"),
        _ => {}
    }
}
