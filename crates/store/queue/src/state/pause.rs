//! The pause of a tube, and its encoding in a record.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ids::LogicalTime;

/// A pause of a tube.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) until: LogicalTime,
    /// Its whole length in seconds.
    pub(crate) length: u32,
    /// The end that an operator has set. A client can extend the pause, but not end it before this time.
    pub(crate) operator_until: Option<LogicalTime>,
}

/// The first two variants have the encoding of the `Option` that formats 1 and 2 store.
#[derive(Serialize, Deserialize)]
enum StoredPause {
    None,
    ByClient { until: LogicalTime, length: u32 },
    ByOperator { until: LogicalTime, length: u32, operator_until: LogicalTime },
}

pub(super) fn serialize<S: Serializer>(pause: &Option<Pause>, to: S) -> Result<S::Ok, S::Error> {
    let stored = match *pause {
        None => StoredPause::None,
        Some(Pause { until, length, operator_until: None }) => {
            StoredPause::ByClient { until, length }
        }
        Some(Pause { until, length, operator_until: Some(operator_until) }) => {
            StoredPause::ByOperator { until, length, operator_until }
        }
    };
    stored.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Pause>, D::Error> {
    Ok(match StoredPause::deserialize(from)? {
        StoredPause::None => None,
        StoredPause::ByClient { until, length } => {
            Some(Pause { until, length, operator_until: None })
        }
        StoredPause::ByOperator { until, length, operator_until } => {
            Some(Pause { until, length, operator_until: Some(operator_until) })
        }
    })
}
