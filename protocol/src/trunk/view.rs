//! The frame `view`: what a member knows about its cluster, so that clients need not poll for it.

use std::fmt::Write;
use std::net::IpAddr;

use bytes::BytesMut;

/// With a ping of this number, a client asks for a [`ClusterView`] before the pong, and for another whenever it changes.
pub const PING_FOR_VIEWS: u64 = u64::MAX;

/// The longest payload of a view, bytes.
pub const VIEW_BYTES_MAX: usize = 4 << 10;

/// The most members that are encoded. They always fit into [`VIEW_BYTES_MAX`].
const MEMBERS_MAX: usize = 32;

/// A cluster as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// The id of the cluster.
    pub cluster: u128,
    /// How many trunks the sender has.
    pub trunks: u32,
    /// All members, including the sender.
    pub members: Vec<MemberView>,
}

/// One member in a [`ClusterView`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// Its id.
    pub id: u64,
    /// Whether the leader can reach it.
    pub is_up: bool,
    /// Where the sender reaches it, if it has a DNS name.
    pub ip: Option<IpAddr>,
}

impl ClusterView {
    /// The view of a member without trunks.
    #[must_use]
    pub fn new(cluster: u128, members: Vec<MemberView>) -> Self {
        Self { cluster, trunks: 0, members }
    }

    /// The member with this id.
    #[must_use]
    pub fn member(&self, id: u64) -> Option<&MemberView> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Appends the frame to `output`.
    pub fn encode(&self, output: &mut BytesMut) {
        let member = |member: &MemberView| {
            let state = if member.is_up { "up" } else { "down" };
            let ip = member.ip.map_or("-".to_owned(), |ip| ip.to_string());
            format!("{} {state} {ip}\r\n", member.id)
        };
        let mut payload = format!("{:032x} {}\r\n", self.cluster, self.trunks);
        payload.extend(self.members.iter().take(MEMBERS_MAX).map(member));
        write!(output, "view {}\r\n{payload}", payload.len()).expect("the buffer grows");
    }

    /// Reads a payload. Words at the end of a line are ignored, so that later releases can add some.
    pub(super) fn decode(payload: &[u8]) -> Option<Self> {
        let mut lines = str::from_utf8(payload).ok()?.lines();
        let mut words = lines.next()?.split(' ');
        let cluster = u128::from_str_radix(words.next()?, 16).ok()?;
        let trunks = words.next()?.parse().ok()?;
        Some(Self {
            cluster,
            trunks,
            members: lines.map(MemberView::decode).collect::<Option<_>>()?,
        })
    }
}

impl MemberView {
    fn decode(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let (id, is_up) = (words.next()?.parse().ok()?, words.next()? == "up");
        let ip = match words.next()? {
            "-" => None,
            ip => Some(ip.parse().ok()?),
        };
        Some(Self { id, is_up, ip })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trunk::{FrameError, MemberFrame, MemberFrameDecoder};

    const FRAME: &str =
        "view 67\r\n00000000000000000000000000000abc 150\r\n1 up -\r\n2 down 2001:db8::17\r\n";

    #[test]
    fn a_view_is_read_as_it_was_written_and_hides_no_frame() {
        let members = vec![
            MemberView { id: 1, is_up: true, ip: None },
            MemberView { id: 2, is_up: false, ip: "2001:db8::17".parse().ok() },
        ];
        let view = ClusterView { cluster: 0xabc, trunks: 150, members };
        let mut bytes = BytesMut::new();
        view.encode(&mut bytes);
        assert_eq!(bytes, FRAME);
        MemberFrame::Pong(1).encode(&mut bytes);
        let mut decoder = MemberFrameDecoder::with_views(VIEW_BYTES_MAX);
        assert_eq!(decoder.next_frame(&mut bytes), Ok(Some(MemberFrame::Pong(1))));
        assert_eq!((decoder.take_view(), decoder.take_view()), (Some(view), None));
    }

    #[test]
    fn the_largest_view_fits() {
        let member =
            MemberView { id: u64::MAX, is_up: false, ip: Some([0xffff_u16 - 1; 8].into()) };
        let mut bytes = BytesMut::new();
        ClusterView { cluster: u128::MAX, trunks: u32::MAX, members: vec![member; 100] }
            .encode(&mut bytes);
        assert!(bytes.len() <= VIEW_BYTES_MAX);
    }

    #[test]
    fn a_view_that_is_malformed_or_was_not_asked_for_is_an_error() {
        let unasked = MemberFrameDecoder::new(VIEW_BYTES_MAX).next_frame(&mut FRAME.into());
        assert_eq!(unasked, Err(FrameError::UnknownWord));
        let mut decoder = MemberFrameDecoder::with_views(VIEW_BYTES_MAX);
        let malformed = decoder.next_frame(&mut FRAME.replace("db8", "xyz").as_str().into());
        assert_eq!(malformed, Err(FrameError::Malformed { word: "view" }));
    }
}
