//! The members that a profile knows, and their file: a line for each, with its member address, and its client address
//! if that is known.

use super::configuration::{MEMBER_PORT_OFFSET, TLS_PORT_OFFSET};
use beanpole_protocol::admin::MemberAddresses;

/// From the client port to the member port, as `cluster create` and `join` configure them.
const PORT_DISTANCE: i32 = (MEMBER_PORT_OFFSET - TLS_PORT_OFFSET) as i32;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberList(Vec<MemberAddresses>);

impl MemberList {
    /// Leaves out invalid lines.
    pub(crate) fn parse(text: &str) -> Self {
        let member = |line: &str| {
            let (address, client_address) = line.split_once(' ').unwrap_or((line, ""));
            let address = match address {
                // 0.3.0 saved the empty address that a restored member reported at first.
                "" => shifted(client_address.trim(), PORT_DISTANCE)?,
                address => address.to_owned(),
            };
            valid(MemberAddresses { address, client_address: Some(client_address.trim().into()) })
        };
        Self(text.lines().filter_map(member).collect())
    }

    pub(crate) fn text(&self) -> String {
        let line = |it: &MemberAddresses| {
            format!("{} {}\n", it.address, it.client_address.as_deref().unwrap_or_default())
        };
        self.0.iter().map(line).collect()
    }

    /// The list that a member has reported; `None` if it is not fit to replace this one.
    pub(crate) fn updated(&self, reported: Vec<MemberAddresses>) -> Option<Self> {
        let mut members: Vec<_> = reported.into_iter().map(valid).collect::<Option<_>>()?;
        // A new leader knows the client address of a member only once it has heard it.
        for member in members.iter_mut().filter(|it| it.client_address.is_none()) {
            let known = self.0.iter().find(|it| it.address == member.address);
            member.client_address = known.and_then(|it| it.client_address.clone());
        }
        (!members.is_empty()).then_some(Self(members))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn member_addresses(&self) -> Vec<String> {
        self.0.iter().map(|it| it.address.clone()).collect()
    }

    /// If none is known, the usual ones, so that an agent can start.
    pub(crate) fn client_addresses(&self) -> Vec<String> {
        let known: Vec<_> = self.0.iter().filter_map(|it| it.client_address.clone()).collect();
        match known.is_empty() {
            true => self.0.iter().filter_map(|it| shifted(&it.address, -PORT_DISTANCE)).collect(),
            false => known,
        }
    }
}

/// `None` for an invalid member address. An invalid client address is only unknown.
fn valid(MemberAddresses { address, client_address }: MemberAddresses) -> Option<MemberAddresses> {
    split(&address)?;
    Some(MemberAddresses {
        address,
        client_address: client_address.filter(|it| split(it).is_some()),
    })
}

/// The host and the port of a valid address.
pub(crate) fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    (!host.is_empty() && !host.contains(char::is_whitespace)).then_some((host, port.parse().ok()?))
}

fn shifted(address: &str, by: i32) -> Option<String> {
    let (host, port) = split(address)?;
    Some(format!("{host}:{}", u16::try_from(i32::from(port) + by).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_with_an_invalid_address_does_not_replace_the_list() {
        let list = MemberList::parse("a:11390 a:11301\n");
        let reported = |address: &str, client: &str| {
            let (address, client_address) = (address.to_owned(), Some(client.to_owned()));
            list.updated(vec![MemberAddresses { address, client_address }])
        };
        for address in ["", "b", ":11390", "b c:11390", "b:"] {
            assert_eq!(reported(address, "b:11301"), None, "{address:?}");
        }
        assert_eq!(list.updated(Vec::new()), None);
        assert_eq!(reported("a:11390", ""), Some(list.clone()));
        assert_eq!(reported("b:1", "c:2").unwrap().text(), "b:1 c:2\n");
    }
}
