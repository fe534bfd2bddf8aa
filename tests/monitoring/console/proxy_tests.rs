//! The console behind nginx: with the packaged configuration, and with those that people write.

use std::fs::{self, File};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use super::form::Form;
use super::{PASSWORD, Visitor, guarded, put};
use crate::monitoring::metrics::port;
use crate::support::{Certificates, PATIENCE, Process, Server, Target, left_out, run_to_end};

const PACKAGED: &str = include_str!("../../../packaging/nginx.conf");

/// The URL in the browser and the `location` block of each site; `None` for the packaged one.
const SITES: [(&str, Option<&str>); 3] = [
    ("http://queue.test:8080", Some("")),
    ("http://queue.test:8080", Some("proxy_set_header Host $host;")),
    ("https://queue.test:8443", None),
];

/// nginx on a Unix socket, and a cookie jar.
pub(super) struct Proxy {
    _nginx: Process,
    dir: tempfile::TempDir,
    origin: &'static str,
}

impl Proxy {
    fn start(port: u16, site: (&'static str, Option<&str>)) -> Option<Self> {
        Self::start_also_on(port, site, None)
    }

    /// The packaged configuration, on a port of the loopback interface.
    pub(super) fn packaged(port: u16, tls_port: u16) -> Option<Self> {
        Self::start_also_on(port, SITES[2], Some(tls_port))
    }

    fn start_also_on(
        port: u16,
        (origin, directives): (&'static str, Option<&str>),
        tls_port: Option<u16>,
    ) -> Option<Self> {
        let exists = |program: &&str| Command::new(program).arg("-V").output().is_ok();
        let Some(nginx) =
            ["nginx", "/usr/sbin/nginx"].into_iter().find(exists).filter(|_| exists(&"curl"))
        else {
            left_out("the console behind a proxy: nginx or curl is not installed");
            return None;
        };
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path();
        let program = Target::Beanpole.program().expect("it was built");
        Certificates::make(&program, path, &["console=queue.test"]).expect("they are new");
        fs::write(path.join("nginx.conf"), config(path, port, directives, tls_port))
            .expect("writable");
        let mut command = Command::new(nginx);
        command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(path);
        let log = File::create(path.join("log")).expect("writable");
        let mut nginx = Process::logging(&mut command, log).expect("it is installed");
        let listens = nginx.wait_for(PATIENCE, || UnixStream::connect(path.join("socket")).ok());
        assert!(listens.is_ok(), "{:?}", fs::read_to_string(path.join("log")));
        Some(Self { _nginx: nginx, dir, origin })
    }

    /// Returns headers and body.
    #[track_caller]
    fn request(&self, path: &str, flags: &[&str], status: u16) -> String {
        let mut curl = Command::new("curl");
        curl.args(
            "-sSi --noproxy * --unix-socket socket --cacert authority.pem -b jar -c jar".split(' '),
        );
        curl.args(flags).arg(format!("{}{path}", self.origin)).current_dir(self.dir.path());
        let ended = run_to_end(&mut curl).expect("curl ends");
        assert!(ended.stdout.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {ended:?}");
        ended.stdout
    }

    /// Sends no `Sec-Fetch-Site`, like a browser on plain HTTP.
    #[track_caller]
    fn post(&self, path: &str, origin: &str, form: &Form, status: u16) -> String {
        self.request(path, &["-H", &format!("Origin: {origin}"), "-d", &form.to_string()], status)
    }
}

fn config(dir: &Path, port: u16, directives: Option<&str>, tls_port: Option<u16>) -> String {
    let also = tls_port.map(|it| format!("listen 127.0.0.1:{it} ssl; ")).unwrap_or_default();
    let plain = |it| {
        format!("server {{ listen 443; location / {{ proxy_pass http://127.0.0.1:11380; {it} }} }}")
    };
    let server = directives
        .map_or(PACKAGED.to_owned(), plain)
        .replace("11380", &port.to_string())
        .replace("listen 443", &format!("{also}listen unix:{}/socket", dir.display()))
        .replace("/etc/nginx/tls", &dir.to_string_lossy());
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|name| format!("{name}_temp_path {name};\n")).concat();
    format!(
        "daemon off; master_process off; pid pid; error_log stderr; events {{}}\n\
         http {{ access_log off; {temporary} {server} }}\n"
    )
}

#[test]
fn without_a_password_proxied_requests_are_denied() {
    let mut server = Server::with_flags(Target::Beanpole, &["--metrics", "0", "--console"]);
    let port = port(&server.log()).expect("the log names the port");
    put(&mut server, "mail", b"confidential").expect("a reply");
    for proxy in SITES.into_iter().map_while(|site| Proxy::start(port, site)) {
        for flags in [&[][..], &["-H", "Host: localhost"]] {
            assert!(!proxy.request("/job?id=1", flags, 403).contains("confidential"));
        }
    }
}

#[test]
fn login_and_forms_work_behind_nginx_and_stay_csrf_protected() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (mut server, port) = guarded(dir.path());
    let mut client = server.connect();
    for proxy in SITES.into_iter().map_while(|site| Proxy::start(port, site)) {
        let (own, foreign) = (proxy.origin, "http://queue.test:9999");
        let login = Form::of(&proxy.request("/login", &[], 200), "/login");
        let login = login.with("name", "ann").with("password", PASSWORD);
        let is_https = own.starts_with("https");
        assert_eq!(proxy.post("/login", own, &login, 303).contains("; Secure"), is_https);
        for guess in ["", "00"] {
            proxy.post("/login", foreign, &login.clone().with("token", guess), 403);
        }
        let form = Form::of(&proxy.request("/put?tube=default", &[], 200), "/put");
        proxy.post("/put", foreign, &form, 403);
        proxy.post("/put", own, &form.clone().with("token", ""), 403);
        assert_eq!(client.ask("peek-ready").expect("a reply"), "NOT_FOUND");
        proxy.post("/put", own, &form.with("body", "proxied").with("ttr", "3600"), 303);
        assert!(client.ask("reserve").expect("a reply").ends_with("proxied"));
        if is_https {
            proxy.request("/metrics/tubes", &[], 404);
        }
    }
}

#[test]
fn a_foreign_cookie_does_not_hide_the_session() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (_server, port) = guarded(dir.path());
    let mut visitor = Visitor::new(port);
    visitor.cookie = format!("city=Zürich; {}", visitor.cookie);
    assert_eq!(visitor.get("/log").status, 200);
}

#[test]
fn the_cookie_is_secure_if_the_proxy_reports_https() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (_server, port) = guarded(dir.path());
    let visitor = Visitor { port, cookie: String::new(), token: String::new() };
    for (header, is_secure) in [
        ("X-Forwarded-Proto: https", true),
        ("Forwarded: for=192.0.2.1;proto=https", true),
        ("X-Forwarded-Proto: http", false),
    ] {
        let form = format!("name=ann&password={PASSWORD}");
        let answer = visitor.post_with("/login", &["Sec-Fetch-Site: same-origin", header], &form);
        assert_eq!((answer.status, answer.head.contains("; Secure")), (303, is_secure), "{header}");
    }
}
