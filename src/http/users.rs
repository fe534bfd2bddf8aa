//! The users of this machine, to whom the links and the sessions of a console without a password belong.

use std::net::{IpAddr, SocketAddr};

use nix::unistd::Uid;

use beanpole_system::disk::read_small_file;

/// The largest table of sockets, bytes: about 400,000 of them.
const TABLE_BYTES_MAX: u64 = 64 << 20;

/// The kernel's table can skip a socket while others open and close, so it is read up to this often.
const READS_MAX: usize = 3;

/// Who may open a link that this process prints: its user, the one who has run it through sudo, and root, who can
/// read the data anyway.
pub(crate) fn link_users() -> Vec<u32> {
    let before_sudo = std::env::var("SUDO_UID").ok().and_then(|it| it.parse().ok());
    [Uid::effective().as_raw(), 0].into_iter().chain(before_sudo).collect()
}

/// The user whose socket is connected from `from` to `to`.
pub(crate) fn owner(from: SocketAddr, to: SocketAddr) -> Option<u32> {
    // A listener on [::] sees IPv4 addresses in their mapped form.
    let [from, to] = [from, to].map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()));
    (0..READS_MAX).find_map(|_| read_owner(from, to))
}

fn read_owner(from: SocketAddr, to: SocketAddr) -> Option<u32> {
    let search = |path: &str, from, to| {
        let table = read_small_file(path.as_ref(), TABLE_BYTES_MAX).ok()?.bytes;
        find_owner(&String::from_utf8_lossy(&table), from, to)
    };
    // An IPv6 socket can connect to an IPv4 address.
    let mapped = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => (ip.to_ipv6_mapped(), address.port()).into(),
        IpAddr::V6(_) => address,
    };
    search("/proc/net/tcp", from, to).or_else(|| search("/proc/net/tcp6", mapped(from), mapped(to)))
}

/// Searches a table in the format that proc_net(5) describes.
fn find_owner(table: &str, from: SocketAddr, to: SocketAddr) -> Option<u32> {
    let (from, to) = (as_in_table(from), as_in_table(to));
    table.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        // A socket that its process has closed has no inode, and is listed as root's.
        [_, local, remote, _, _, _, _, user, _, inode, ..]
            if local == from && remote == to && inode != "0" =>
        {
            user.parse().ok()
        }
        _ => None,
    })
}

fn as_in_table(address: SocketAddr) -> String {
    let bytes = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = bytes.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!("{}:{:04X}", words.collect::<String>(), address.port())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn an_open_socket_has_an_owner_and_a_closed_one_is_not_taken_for_roots() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let own = listener.local_addr().unwrap();
        let client = TcpStream::connect(own).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        assert_eq!(owner(peer, own), Some(Uid::effective().as_raw()));
        drop(client);
        assert_eq!(owner(peer, own), None);
    }
}
