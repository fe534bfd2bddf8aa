//! The line that describes a shared agent: the option `--shared-agent`, and the key `shared_agent` of a declaration.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use beanpole_server::access::Rights;
use beanpole_server::address::read_listened;
use beanpole_setup::MemberAddress;

const EXAMPLE: &str = "'0.0.0.0:11300 from=10.0.0.0/24 put=* work=* look=*'";

/// An agent on a member's host, which serves the clients of other hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedAgent {
    /// The address that it binds, HOST:PORT.
    pub listen: String,
    networks: Vec<IpNet>,
    /// Its permissions, as in a tokens file.
    pub allow: Vec<String>,
}

impl SharedAgent {
    /// Reads an address, `from=NETWORK,..` and permissions, in any order. None has a default, because each opens the queue.
    ///
    /// # Errors
    ///
    /// A text for people.
    pub fn read(line: &str) -> Result<Self, String> {
        Self::of_words(line.split_whitespace())
            .map_err(|why| format!("{why}. A whole line, with its quotes, looks like {EXAMPLE}"))
    }

    /// Refuses a port that would keep this member from starting.
    ///
    /// # Errors
    ///
    /// A text for people.
    pub fn check_beside(&self, member: &MemberAddress) -> Result<(), String> {
        let port = self.listen.rsplit(':').next().and_then(|it| it.parse().ok());
        match port.filter(|port| member.ports().contains(port)) {
            Some(port) => Err(format!(
                "the member itself uses port {port}: give the shared agent another one"
            )),
            None => Ok(()),
        }
    }

    /// Whether a client with this address is served.
    pub fn admits(&self, client: IpAddr) -> bool {
        // A socket for both families reports an IPv4 client with an IPv6 address.
        self.networks.iter().any(|it| it.contains(&client.to_canonical()))
    }

    /// Whether both serve the same clients at the same address. Members enforce the permissions, so those need no restart.
    pub fn has_port_of(&self, other: &Self) -> bool {
        self.listen == other.listen && self.networks == other.networks
    }

    /// The networks of its clients, separated by commas.
    pub fn networks(&self) -> String {
        Vec::from_iter(self.networks.iter().map(IpNet::to_string)).join(",")
    }

    fn of_words<'a>(words: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        let (mut listen, mut networks, mut allow) = (None, Vec::new(), Vec::new());
        for word in words {
            match word.split_once('=') {
                Some((key, list)) if key.eq_ignore_ascii_case("from") => {
                    for text in list.split(',') {
                        networks.push(network(text)?);
                    }
                }
                Some(_) => {
                    Rights::read([word]).map_err(|_| {
                        format!("invalid permission `{word}`: expected put=TUBE,.. or the same with work, look or manage")
                    })?;
                    allow.push(word.to_owned());
                }
                None if listen.is_some() => {
                    return Err(format!(
                        "`{word}` is neither from=NETWORK,.. nor a permission for tubes"
                    ));
                }
                None => {
                    let address = read_listened(word);
                    listen =
                        Some(address.map_err(|why| format!("invalid address `{word}`: {why}"))?);
                }
            }
        }
        match listen {
            None => Err("the address is missing".to_owned()),
            Some(_) if networks.is_empty() => Err("the clients' networks are missing".to_owned()),
            Some(_) if allow.is_empty() => Err("the permissions are missing".to_owned()),
            Some(listen) if is_ipv4(&listen) && networks.iter().any(|it| it.addr().is_ipv6()) => {
                Err(format!("clients with IPv6 cannot reach {listen}: listen on [::] instead"))
            }
            Some(listen) => Ok(Self { listen, networks, allow }),
        }
    }
}

/// A line that [`SharedAgent::read`] accepts.
impl fmt::Display for SharedAgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from={} {}", self.listen, self.networks(), self.allow.join(" "))
    }
}

fn is_ipv4(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|it| it.is_ipv4())
}

fn network(text: &str) -> Result<IpNet, String> {
    match text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
        Ok(network) if network == network.trunc() => Ok(network),
        // A lost digit, as in 10.0.0.0/2, would admit far more than was meant.
        Ok(network) => Err(format!(
            "`{text}` is not the first address of its network, {}: correct the address or the length",
            network.trunc()
        )),
        Err(_) => Err(format!(
            "invalid network `{text}`: expected IP addresses or ADDRESS/BITS, separated by commas without spaces"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_of_the_named_networks_are_admitted() {
        let line = " put=* from=10.0.0.0/24,192.0.2.1\t[::]:11300 FROM=fd00::/8 work=a,b\r\n";
        let agent = SharedAgent::read(line).unwrap();
        assert_eq!(SharedAgent::read(&agent.to_string()).unwrap(), agent);
        assert_eq!(
            (&*agent.listen, agent.allow.join(" ")),
            ("[::]:11300", "put=* work=a,b".into())
        );
        for (client, is_admitted) in [
            ("10.0.0.255", true),
            ("::ffff:10.0.0.1", true),
            ("192.0.2.1", true),
            ("fd12::1", true),
            ("10.0.1.0", false),
            ("192.0.2.2", false),
            ("127.0.0.1", false),
            ("::1", false),
        ] {
            assert_eq!(agent.admits(client.parse().unwrap()), is_admitted, "{client}");
        }
    }

    #[test]
    fn a_line_that_lacks_a_part_or_has_a_wrong_one_is_refused() {
        for (line, words) in [
            ("", "the address is missing"),
            ("0.0.0.0:11300", "networks are missing"),
            ("0.0.0.0:11300 from=10.0.0.0/8", "permissions are missing"),
            ("11300 from=10.0.0.0/8 put=*", "invalid address `11300`"),
            ("a:1 from=10.0.0.0/33 put=*", "invalid network `10.0.0.0/33`"),
            ("a:1 from=10.0.0.0/8, 10.1.0.0/16 put=*", "without spaces"),
            ("a:1 from=10.0.0.0/2 put=*", "first address of its network, 0.0.0.0/2"),
            ("0.0.0.0:1 from=fd00::/64 put=*", "listen on [::]"),
            ("a:1 from=app-1 put=*", "invalid network `app-1`"),
            ("a:1 form=10.0.0.0/8 put=*", "invalid permission `form="),
            ("a:1 from=10.0.0.0/8 put=* admin", "`admin` is neither"),
        ] {
            let error = SharedAgent::read(line).unwrap_err();
            assert!(error.contains(words) && error.contains(EXAMPLE), "{line}: {error}");
        }
    }
}
