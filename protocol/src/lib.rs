//! The beanstalkd protocol, for both ends of a connection.
//!
//! There is no I/O here: bytes become [`Request`]s or [`Reply`]s, and the other way round. This crate
//! opens no socket, reads no clock and knows nothing about the state of a job.
//!
//! A server reads with [`CommandDecoder`] and writes with [`Reply::encode`]. A client writes with
//! [`Command::encode`] and reads with [`ReplyDecoder`]. [`trunk`] has the frames of connections that
//! many sessions share, and [`admin`] the messages between an operator and a member.

pub mod admin;
mod body;
mod command_decoder;
mod command_line;
mod commands;
mod credentials;
mod duration;
mod inheritance;
mod line;
mod number;
mod put_key;
mod rate;
mod replies;
mod reply_decoder;
mod request;
#[cfg(test)]
mod samples;
pub mod trunk;
mod tube_name;
mod tube_pattern;
mod tube_rules;

pub use body::BODY_BUFFERED_BYTES_MAX;
pub use command_decoder::CommandDecoder;
pub use commands::{Command, CommandName, RESERVE_TIMEOUT_MAX, Rules};
pub use credentials::{AUTHORIZED, Credentials, DENIED, GREETING, InvalidCredentials};
pub use duration::{DurationError, format_seconds, parse_millis, parse_seconds};
pub use inheritance::{EffectiveRule, effective_rules, exemptions, has_rules, rules_in_force};
pub use line::LINE_BYTES_MAX;
pub use put_key::{InvalidPutKey, PUT_KEY_LENGTH_MAX, PutKey};
pub use rate::Rate;
pub use replies::Reply;
pub use reply_decoder::{REPLY_BODY_BYTES_MAX, ReplyDecodeError, ReplyDecoder};
pub use request::{Refusal, Request};
pub use tube_name::{InvalidTubeName, TUBE_NAME_LENGTH_MAX, TubeName};
pub use tube_pattern::{InvalidTubePattern, TubePattern};
pub use tube_rules::{
    INHERITANCE_LEVEL, MOVER_TUBE, OFF, RuleError, RuleKey, SCHEDULED_PRIORITY,
    SCHEDULED_TTR_DEFAULT, Share, TubeRule, TubeRules, canonical_rule, is_off, known_key,
    rule_name,
};
