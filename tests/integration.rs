//! The integration tests run beanpole as its users do: with sockets, signals and a real disk. Many also run
//! with Debian's beanstalkd, to check the test itself. If this machine lacks something, its tests are skipped
//! with a line on stderr; with `BEANPOLE_CI=1` they fail.

mod access;
mod agent;
mod attention;
mod backup;
mod bench;
mod chaos;
mod cli;
mod clients;
mod cluster;
mod conformance;
mod console;
mod damage;
mod declared;
mod demo;
mod disaster;
mod durability;
mod early;
mod fence;
mod frameworks;
mod import;
mod interfaces;
mod memory;
mod metrics;
mod moving;
mod printed;
mod released;
mod remote;
mod restart;
mod rules;
mod scale;
mod scarcity;
mod setup;
mod stalls;
mod support;
mod tls;
mod transfer;
mod trunk;
mod tubes;
mod watching;
