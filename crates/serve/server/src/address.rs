//! HOST:PORT as people type it.

use std::net::Ipv4Addr;

/// Returns the port of HOST:PORT, from 0 to 65535.
///
/// # Errors
///
/// A text that says what is wrong with it.
pub fn port_of(address: &str) -> Result<u16, &'static str> {
    if address.contains("://") {
        return Err("expected HOST:PORT without a scheme");
    }
    if address.contains(|char: char| char.is_whitespace() || char.is_control()) {
        return Err("expected HOST:PORT, without white space or control characters");
    }
    let (host, port) = address.rsplit_once(':').ok_or("expected HOST:PORT")?;
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    if host.is_empty() || (host.contains(':') && !is_bracketed) {
        return Err("expected HOST:PORT, with an IPv6 address in brackets");
    }
    if is_four_numbers(host) && host.parse::<Ipv4Addr>().is_err() {
        return Err("invalid IPv4 address");
    }
    port.parse().map_err(|_| "the port must be a number from 0 to 65535")
}

/// Reads an address to connect to.
///
/// # Errors
///
/// As [`port_of`], and for port 0.
pub fn read_dialled(typed: &str) -> Result<String, &'static str> {
    match port_of(typed.trim())? {
        0 => Err("cannot connect to port 0"),
        _ => Ok(typed.trim().to_owned()),
    }
}

/// Reads an address to listen on; port 0 lets the system choose.
///
/// # Errors
///
/// As [`port_of`].
pub fn read_listened(typed: &str) -> Result<String, &'static str> {
    port_of(typed.trim()).map(|_| typed.trim().to_owned())
}

/// Whether it looks like an IPv4 address with four parts. Resolvers accept shorter ones, too.
fn is_four_numbers(host: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    host.split('.').count() == 4 && host.split('.').all(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port() {
        for good in ["a:1", "10.0.0.1:11300", "[::1]:65535", "127.1:1", "a-b.example:1", " a:1 "] {
            assert_eq!(read_dialled(good), Ok(good.trim().to_owned()));
        }
        for (bad, words) in [
            ("", "expected HOST:PORT"),
            ("a", "expected HOST:PORT"),
            (":1", "expected HOST:PORT"),
            ("::1:1", "in brackets"),
            ("127.0.0.1:99999", "0 to 65535"),
            ("127.0.0.1:0", "port 0"),
            ("127.0.0.1:", "0 to 65535"),
            ("10.0.0.256:1", "invalid IPv4 address"),
            ("beanstalk://a:1", "without a scheme"),
            ("a:1 b:2", "white space"),
            ("a\u{1b}[31m:1", "control characters"),
        ] {
            let why = read_dialled(bad).expect_err(bad);
            assert!(why.contains(words), "{bad}: {why}");
        }
        assert_eq!(read_listened("127.0.0.1:0"), Ok("127.0.0.1:0".to_owned()));
    }
}
