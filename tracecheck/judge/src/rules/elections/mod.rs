//! Rules about elections (E1 to E12): terms, votes, wins and stale messages.

pub(super) mod campaigns;
pub(super) mod grants;
pub(super) mod losers;
pub(super) mod stale;
pub(super) mod terms;
pub(super) mod votes;
pub(super) mod wins;
