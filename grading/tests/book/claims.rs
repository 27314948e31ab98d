//! Checks that the page of common bugs names only rules and tests that have caught the bug.

use super::assert_no_problems;
use crate::files;
use grading::corpus::{self, Mutant};
use grading::results::{self, MutantResult};

const PAGE: &str = "labs/book/src/bugs.md";

/// For each row of the page that names a rule or a test: the numbers of the mutants that have its
/// bug, and the start of its first cell.
const PROOFS: &str = "
1650: One task calls the peers in turn
1651: A call has no deadline
1653: A suspected peer is no longer called
1658: A reply does not reset the count
1605: A worker returns when no task
1600: A worker returns after one failed call
1603: The coordinator counts reports
1604: A report does not say which phase
1622: Two attempts of a task share
1697: Map and reduce tasks disagree
1635: Temporary files are named after a counter
1636: A worker gives up after many
11: A candidate sets no election timer
68: A server votes only if the candidate's log
06: The vote from the previous term
12: The server evaluates a vote request
09: Every vote request resets
08: The election timeout is always
55: A late pre-vote
1504: `votes` still holds
1501: The heartbeat timer is not set again
63: A new leader waits
408: The leader's own election timer
52: A server adopts the term of a pre-vote
57: There is no pre-vote
1502: A server votes even though
264: A leader adopts a higher term
58: A leader that gets no replies
59: A server that has replied once
01: A server votes twice
224: Pre-votes are not cleared
04: The vote is not on disk
82: A message still counts as in flight
81: A lost message is never resent
268: After a rejection, the same message
94: `commit` advances on the leader
1503: The leader does not count itself
91: A no-op is delivered
93: Only the index of the previous entry
16: The log is always truncated
262: `prevLogIndex` is not
92: A server that is not the leader appends
15: An entry from an earlier term
20: A reply counts for the leader's whole log
23: A follower commits up to
25: Acknowledged entries are not on disk
86: Acknowledgements from a server's earlier term
212: The leader sends another message
21: The leader backs up one entry
26: Heartbeats are sent too often
119: A snapshot is sent even though
04: The term is written
103: `commit` starts at 0
31 176: The snapshot's index is off by one
1205: A leader whose whole log is compacted
99: A late snapshot is installed
227: A log that consists only of a snapshot
96: The follower appends a chunk
34: The server does not remember
241: The result of a failed swap
39: The snapshot contains the keys
305: The snapshot contains the executed operations
255: The snapshot contains only some
37: Any server answers reads
38: The coordinator responds without checking
171: The coordinator reads the value first
185: A new coordinator responds
303: The coordinator returns the result
251 302: An unanswered request
172 301: A coordinator is deposed or runs out of time
202: Only the last attempt
250: It waits for a response
188: Waiting reads are forgotten
254: A coordinator looks in its log
245: The client gives up
249: The client returns to a server
505 506: The client asks only the current owner
514 517 518: A group obeys
521 523: A snapshot omits deleted shards
515 526: The controller does not repeat
";

/// Returns whether the stored result shows that this rule or test has caught the mutant.
fn has_caught(name: &str, mutant: &Mutant, result: &MutantResult) -> bool {
    // A result lists at most three tests, but it also says whether an expected one failed.
    let is_expectation_proven = mutant.expect.len() == 1 && !result.unexpected;
    let expected = mutant.expect.iter().filter(|_| is_expectation_proven);
    let mut tests = result.scenarios.iter().chain(expected);
    result.detected_by.contains_key(name) || tests.any(|test| test.starts_with(&format!("{name}_")))
}

#[test]
fn a_mutant_proves_each_claim_about_a_common_bug() {
    let files = files();
    let mutants = corpus::mutants(&files).expect("the mutants are valid");
    let stored = results::load(&files).expect("the results are valid");
    let batches = stored.values().flat_map(|results| &results.mutants);
    let results: Vec<&MutantResult> = batches.flat_map(|batch| &batch.results).collect();
    let find = |number: &str| {
        let mutant = mutants.iter().find(|mutant| mutant.id.starts_with(&format!("{number}-")))?;
        Some((mutant, *results.iter().find(|result| result.id == mutant.id)?))
    };

    let mut problems = Vec::new();
    let mut proofs: Vec<(&str, &str)> =
        PROOFS.lines().filter_map(|line| line.split_once(": ")).collect();
    for row in String::from_utf8_lossy(&files[PAGE]).lines() {
        let ["", cause, _, claims, ""] = row.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            continue;
        };
        let position = proofs.iter().position(|(_, start)| cause.starts_with(start));
        let numbers = position.map_or("", |position| proofs.remove(position).0);
        let planted: Vec<_> = numbers.split_whitespace().filter_map(find).collect();
        for name in claims.split('`').skip(1).step_by(2) {
            if !planted.iter().any(|(mutant, result)| has_caught(name, mutant, result)) {
                problems
                    .push(format!("{PAGE}: no stored result shows that {name} detects: {cause}"));
            }
        }
    }
    problems.extend(proofs.iter().map(|(_, start)| format!("{PAGE}: no row starts with: {start}")));
    assert_no_problems(&problems);
}
