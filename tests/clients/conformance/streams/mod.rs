//! Sends the same random commands to two servers, which must give the same replies.
//!
//! A stream is generated while it runs, from its seed and from the replies of the first server. One command
//! is under way at a time, except for waiting reserves. Times are so long that no timer fires: the
//! transcripts test timers. Values that may differ between the servers are removed from the replies
//! (`canonical`). Any other difference is a bug of one of them.
//!
//! - `BEANPOLE_SEED`: the seed of the first stream. The default is random.
//! - `BEANPOLE_STREAMS`: the number of streams. Each has the next seed.

mod canonical;
mod generator;
mod line;
mod side;
mod stream_tests;
