//! Where the console gets health and metrics: from the server of this process, or from a remote member.

use std::sync::Arc;

use super::cluster::Cluster;
use beanpole_metrics::{Board, Health};

pub(super) enum Source {
    Local(Arc<Board>),
    Remote(Arc<Cluster>),
}

impl Source {
    pub(super) fn health(&self) -> Health {
        match self {
            Self::Local(board) => board.health(),
            Self::Remote(cluster) => {
                let summary = cluster.summary();
                Health { is_ready: summary.is_ready, text: summary.health.clone() }
            }
        }
    }

    /// As [`Board::number`].
    pub(super) fn number(&self, name: &str, label: &str) -> Option<u64> {
        match self {
            Self::Local(board) => board.number(name, label),
            Self::Remote(cluster) => cluster.summary().numbers.get(name)?.get(label).copied(),
        }
    }

    /// As [`Board::sum`].
    pub(super) fn sum(&self, name: &str) -> u64 {
        match self {
            Self::Local(board) => board.sum(name),
            Self::Remote(cluster) => {
                cluster.summary().numbers.get(name).map_or(0, |values| values.values().sum())
            }
        }
    }

    /// Brings the numbers up to date. If no member answers, the health says so.
    pub(super) async fn refresh(&self) {
        if let Self::Remote(cluster) = self {
            drop(cluster.look().await);
        }
    }
}
