//! The columns of the table in `request_table.rs`.

/// How a request is authorized, logged and carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Properties {
    /// What a remote caller needs.
    pub permission: Permission,
    /// The member logs it: it begins a change, or hands out keys or data files.
    pub is_logged: bool,
    /// The fields, at any depth, that have a secret or its hash. The log omits them.
    pub secrets: &'static [&'static str],
    /// The member must know of every revocation before it carries this out for a remote administrator.
    pub needs_quorum: bool,
    /// What the member tries to apply before it answers.
    pub barrier: Option<Barrier>,
    /// It may be sent again if it is unknown whether the leader has carried it out.
    pub is_repeatable: bool,
    /// Members send it to each other, and the receiver answers even if it does not lead.
    pub is_between_members: bool,
    /// It is answered within seconds, even if other members are frozen.
    pub is_quick: bool,
    /// The length of the longest reply.
    pub reply_bytes_max: u64,
}

/// What a remote caller needs for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// A join token.
    Invitation,
    /// Any token, without a certificate: the old one may have expired.
    Token,
    /// Like `Token`, but one that an invitation has created.
    InvitedToken,
    /// The request changes nothing, reveals no secret, and its answer has only visible tubes.
    Read,
    /// Like `Read`, but the permission `metrics` is enough.
    Metrics,
    /// Like `Metrics`, but the answer has all tubes.
    TubeMetrics,
    /// Like `Admin`, but also for a joining member. That has the CA key and the cluster secret, so it gains nothing.
    Membership,
    /// Like `Admin`, but the permission `backup` is enough. The keys in a backup are encrypted.
    Backup,
    /// The permission `admin`.
    Admin,
}

/// Which acknowledged changes an answer has to include.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Barrier {
    /// Those of jobs and rules.
    Jobs,
    /// Also those of sessions, such as `watch`, which are answered before their commit.
    Sessions,
}
