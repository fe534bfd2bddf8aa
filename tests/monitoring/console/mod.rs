//! The web console over HTTP, and in a browser.

mod browser_tests;
mod change_tests;
mod dead_letter_tests;
mod failed_tests;
mod form;
mod form_tests;
mod guard_tests;
mod link_tests;
mod page_tests;
mod pool_tests;
mod proxy_tests;
mod search_tests;

use std::path::Path;
use std::{fs, io};

pub(crate) use self::browser_tests::Person;
pub(crate) use self::form::Form;
use crate::monitoring::metrics::{Answer, port, send};
use crate::support::{MEMBER, Machine, PATIENCE, Server, ServerOptions, Target, now};

/// What the file with the password has.
const PASSWORD: &str = "a bean is 7 pods";

/// Flags for a console that asks for [`PASSWORD`], which is put into `dir`.
pub(crate) fn flags(dir: &Path) -> Vec<String> {
    let file = dir.join("password");
    fs::write(&file, format!("{PASSWORD}\n")).expect("the directory is writable");
    let file = file.to_str().expect("it is ASCII");
    ["--metrics", "0", "--console", "--console-password", file].map(str::to_owned).into()
}

/// A server with such a console, and the port of it.
pub(crate) fn guarded(dir: &Path) -> (Server, u16) {
    start(ServerOptions { flags: flags(dir), ..Default::default() })
}

pub(crate) fn start(options: ServerOptions) -> (Server, u16) {
    let server = Server::start(Target::Beanpole, options);
    let port = port(&server.log()).expect("the log names the port");
    (server, port)
}

/// Somebody who asks the console as a browser does.
pub(crate) struct Visitor {
    port: u16,
    cookie: String,
    token: String,
}

impl Visitor {
    /// Somebody who has logged in.
    pub(crate) fn new(port: u16) -> Self {
        let visitor = Self { port, cookie: String::new(), token: String::new() };
        let form = format!("name=ann&password={}", PASSWORD.replace(' ', "+"));
        Self::after(port, &visitor.post("/login", &form))
    }

    /// Somebody who has opened the first link in `printed`.
    pub(crate) fn by_link(printed: &str) -> Self {
        let (port, path) = link_in(printed);
        Self::after(port, &Self { port, cookie: String::new(), token: String::new() }.get(path))
    }

    /// Somebody who has logged in to the console of this host's member, which has no password.
    pub(crate) fn at(member: &Machine) -> Self {
        Self::by_link(&member.output(&format!("console {MEMBER}")))
    }

    /// Somebody who has got this answer to a login.
    pub(crate) fn after(port: u16, answer: &Answer) -> Self {
        let mut visitor = Self { port, cookie: String::new(), token: String::new() };
        assert_eq!(answer.status, 303, "{answer:?}");
        let cookie = answer.head.lines().find_map(|line| line.strip_prefix("set-cookie: "));
        let cookie = cookie.expect("a session begins with a cookie");
        for word in ["; HttpOnly", "; SameSite=Strict", "; Max-Age=43200"] {
            assert!(cookie.contains(word), "{cookie}");
        }
        visitor.cookie = cookie.split(';').next().expect("it has a value").to_owned();
        let page = visitor.get("/log").body;
        let (_, token) = page.split_once("name=\"token\" value=\"").expect("it has a form");
        visitor.token = token.split('"').next().expect("it ends").to_owned();
        visitor
    }

    pub(crate) fn get(&self, address: &str) -> Answer {
        let Self { port, cookie, .. } = self;
        let text =
            format!("GET {address} HTTP/1.1\r\nHost: localhost:{port}\r\nCookie: {cookie}\r\n\r\n");
        send(*port, text.as_bytes())
    }

    /// Sends a form of the console.
    pub(crate) fn post(&self, path: &str, form: &str) -> Answer {
        let origin = format!("Origin: http://localhost:{}", self.port);
        self.post_with(
            path,
            &[&origin, &format!("Cookie: {}", self.cookie)],
            &format!("{form}&token={}", self.token),
        )
    }

    /// Sends a form, and returns the page with its result.
    pub(crate) fn result_of(&self, path: &str, form: &str) -> String {
        let (begun, deadline) = (self.post(path, form), now() + PATIENCE);
        let Some(address) = begun.head.lines().find_map(|line| line.strip_prefix("location: "))
        else {
            return begun.body;
        };
        loop {
            let page = self.get(address).body;
            if !page.contains("<progress") {
                return page;
            }
            assert!(now() < deadline, "{page}");
        }
    }

    fn post_with(&self, path: &str, headers: &[&str], form: &str) -> Answer {
        let Self { port, .. } = self;
        let headers: String = headers.iter().map(|line| format!("{line}\r\n")).collect();
        let length = form.len();
        let text = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost:{port}\r\n{headers}Content-Length: {length}\r\n\r\n{form}"
        );
        send(*port, text.as_bytes())
    }
}

/// The port, and the path and query, of the first link in `printed`.
fn link_in(printed: &str) -> (u16, &str) {
    let link = printed.split_whitespace().find(|it| it.contains("/login?")).expect(printed);
    let rest = link.strip_prefix("http://127.0.0.1:").expect(link);
    let (port, path) = rest.split_at(rest.find('/').expect(link));
    (port.parse().expect(link), path)
}

/// Puts a job, and returns its id.
fn put(server: &mut Server, tube: &str, body: &[u8]) -> io::Result<String> {
    let mut client = server.connect();
    client.ask(&format!("use {tube}"))?;
    let reply = client.put("0 0 60", body)?;
    Ok(reply.split_whitespace().last().expect("it is INSERTED ID").to_owned())
}
