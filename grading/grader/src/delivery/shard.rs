//! Sharding: the subset of a class that one machine grades.

use anyhow::bail;
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// One of several machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Shard {
    /// The number of this machine, starting at 1.
    pub number: u64,
    /// The number of machines.
    #[serde(rename = "of")]
    pub total: u64,
}

impl FromStr for Shard {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Shard> {
        let numbers = text
            .split_once('/')
            .and_then(|(number, total)| Some((number.parse().ok()?, total.parse().ok()?)));
        match numbers {
            Some((number, total)) if (1..=total).contains(&number) => Ok(Shard { number, total }),
            Some((0, total)) => bail!("machines are numbered from 1; the first one is 1/{total}"),
            _ => bail!("expected I/N, for example 2/8 for the second of eight machines"),
        }
    }
}

impl Shard {
    /// Returns the machine that grades this submission.
    pub fn for_submission(id: &str, total: u64) -> Shard {
        Shard { number: 1 + xxhash_rust::xxh3::xxh3_64(id.as_bytes()) % total.max(1), total }
    }
}

/// Each machine's record of the class, used to check that the merge loses no submission.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ShardRecord {
    pub(super) shard: Shard,
    /// The IDs of all submissions of the class, including those that other machines grade.
    pub(super) submissions: Vec<String>,
}
