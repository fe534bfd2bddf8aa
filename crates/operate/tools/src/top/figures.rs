//! The statistics of a server, from its client port or its admin socket.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use beanpole_admin::plain::{Connection, Fields, tube_names};
use beanpole_admin::{AtMember, Client, RequestError, inheritance};
use beanpole_protocol::admin::{
    PAGE_MAX, PatternRules, PoolView, TubeSort, TubeStatus, TubesRequest,
};
use beanpole_protocol::{Command, OFF, Reply};

/// How long a connection or a reply may take.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// The most tubes that are asked for in one look.
pub(super) const TUBES_MAX: usize = 1000;

/// The figures of one look.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Figures {
    /// When they were read, since the boot of the machine.
    pub(super) at: Duration,
    /// The reply to `stats`.
    pub(super) server: Fields,
    /// The replies to `stats-tube`, by name.
    pub(super) tubes: BTreeMap<String, Fields>,
    /// Tubes beyond [`TUBES_MAX`].
    pub(super) left_out: usize,
    /// One line for each cause of current refusals, if the server reports them.
    pub(super) refused: Vec<String>,
    /// No quorum has confirmed them.
    pub(super) is_stale: bool,
    /// The number of overdue jobs, if the server reports it.
    pub(super) overdue: Option<u64>,
    /// The tubes that `dead_letter` rules name, if the server reports them.
    pub(super) dead_letter: BTreeSet<String>,
    /// The pool of each of these tubes that has one, if the server reports it.
    pub(super) pools: BTreeMap<String, String>,
    /// Holds, pool sizes and throughput of the fullest tubes, if the server reports them.
    pub(super) statuses: BTreeMap<String, TubeStatus>,
}

/// What a member knows about tubes beyond `stats-tube`. These tubes are the last to be left out.
#[derive(Debug, Default)]
pub(super) struct Details {
    /// How long the next ready job has waited, seconds.
    waits: BTreeMap<String, u64>,
    dead_letter: BTreeSet<String>,
    /// Empty if there are no pools.
    rules: Vec<PatternRules>,
    statuses: BTreeMap<String, TubeStatus>,
}

/// The key of a tube for how long its next ready job has waited, seconds. `stats-tube` does not have it.
pub(super) const HEAD_WAIT: &str = "head-wait";

impl Details {
    /// Leaves out what the member does not report, or this user may not see.
    pub(super) async fn of(member: &Client<AtMember>) -> Self {
        let mut rules = member.rules().await.unwrap_or_default();
        let mut dead_letter: BTreeSet<_> = rules
            .iter()
            .filter_map(|it| it.values.get("failed_to"))
            .filter(|it| *it != OFF)
            .cloned()
            .collect();
        let has_pools = rules.iter().any(|it| it.values.contains_key("pool"));
        rules.retain(|_| has_pools);
        let mut statuses = BTreeMap::new();
        // The sums of a pool come last, and replace its own tube.
        for pools in
            [None, Some(PoolView::Folded)].into_iter().filter(|it| has_pools || it.is_none())
        {
            let request = TubesRequest { sort: TubeSort::Ready, ..TubesRequest::default() };
            let tubes =
                member.tubes(TubesRequest { pools, ..request }).await.unwrap_or_default().tubes;
            // A read-only operator may not see the rule that names the tube.
            dead_letter
                .extend(tubes.iter().filter(|it| it.is_dead_letter).map(|it| it.name.clone()));
            statuses.extend(tubes.into_iter().map(|tube| (tube.name.clone(), tube)));
        }
        Self { waits: member.waits().await.unwrap_or_default(), dead_letter, rules, statuses }
    }

    fn has(&self, tube: &str) -> bool {
        self.waits.contains_key(tube)
            || self.dead_letter.contains(tube)
            || self.statuses.contains_key(tube)
    }

    /// `None` for a pool's own tube.
    fn pool_of(&self, tube: &str) -> Option<String> {
        inheritance::in_force(&self.rules, tube).remove("pool").filter(|pool| pool != tube)
    }
}

impl Figures {
    /// Reads the figures through the admin socket, which needs no token. `at` is the present time.
    pub(super) async fn of_member(
        member: &Client<AtMember>,
        at: Duration,
        details: &Details,
    ) -> Result<Self, RequestError> {
        let (server, _) = member.stats(Vec::new()).await?;
        let listed = member
            .first_tubes(
                TubesRequest { pools: Some(PoolView::Folded), ..TubesRequest::default() },
                TUBES_MAX,
            )
            .await?;
        let count =
            listed.matching + listed.tubes.iter().filter_map(|it| it.pool_tubes).sum::<u64>();
        let others = listed.tubes.into_iter().map(|tube| tube.name).filter(|it| !details.has(it));
        let first: BTreeSet<_> = details
            .waits
            .keys()
            .chain(&details.dead_letter)
            .chain(details.statuses.keys())
            .cloned()
            .collect();
        let names: Vec<_> = first.into_iter().chain(others).take(TUBES_MAX).collect();
        let mut tubes = Vec::new();
        for names in names.chunks(PAGE_MAX) {
            tubes.extend(member.stats(names.to_vec()).await?.1);
        }
        let left_out = usize::try_from(count).unwrap_or(usize::MAX).saturating_sub(tubes.len());
        Ok(Self { left_out, ..Self::read(at, &server, &tubes, details) })
    }

    /// Parses the YAML of `stats` and `stats-tube`.
    fn read(at: Duration, server: &str, tubes: &[String], details: &Details) -> Self {
        let tube = |yaml: &String| {
            let mut tube = Fields::read(yaml);
            let name = tube.text("name").to_owned();
            let pool =
                details.statuses.get(&name).filter(|it| it.pool_tubes.is_some() && it.wait > 0);
            if let Some(wait) = pool.map(|it| &it.wait).or_else(|| details.waits.get(&name)) {
                tube.add(HEAD_WAIT, *wait);
            }
            (name, tube)
        };
        let tubes: BTreeMap<_, _> = tubes.iter().map(tube).collect();
        // A caller may see a tube but not all of its pool.
        let is_whole = |pool: &String| {
            tubes.contains_key(pool)
                && details.statuses.get(pool).is_none_or(|it| it.pool_tubes.is_some())
        };
        let pool = |name: &String| {
            let pool = details.pool_of(name).filter(is_whole)?;
            Some((name.clone(), pool))
        };
        Self {
            at,
            server: Fields::read(server),
            pools: tubes.keys().filter_map(pool).collect(),
            tubes,
            dead_letter: details.dead_letter.clone(),
            statuses: details.statuses.clone(),
            ..Self::default()
        }
    }

    /// Jobs deleted from a tube per second since an earlier look.
    pub(super) fn throughput(&self, tube: &str, before: &Self) -> Option<u64> {
        // `cmd-delete` restarts whenever the tube is dropped, and the member's record does not.
        let recorded = |it: &Self| Some(it.statuses.get(tube)?.activity?.done);
        let deleted = |it: &Self| Some(it.tubes.get(tube)?.number("cmd-delete"));
        let (now, then) =
            recorded(self).zip(recorded(before)).or_else(|| deleted(self).zip(deleted(before)))?;
        let time = self.at.checked_sub(before.at).filter(|time| !time.is_zero())?;
        Some((now.saturating_sub(then) as f64 / time.as_secs_f64()).round() as u64)
    }
}

/// Asks for everything. `at` is the present time.
pub(super) fn look(
    server: &mut Connection,
    at: Duration,
    details: &Details,
) -> io::Result<Figures> {
    let stats = yaml(server, Command::Stats)?.ok_or_else(|| {
        io::Error::other("`stats` was refused: with tokens, it needs the `look` permission")
    })?;
    let mut names = tube_names(&yaml(server, Command::ListTubes)?.unwrap_or_default());
    names.sort_by_cached_key(|name| {
        (!details.has(name.as_str()), details.pool_of(name.as_str()).is_some())
    });
    let left_out = names.len().saturating_sub(TUBES_MAX);
    names.truncate(TUBES_MAX);
    let mut tubes = Vec::new();
    for name in names {
        // A tube can be gone by this time.
        tubes.extend(yaml(server, Command::StatsTube(name))?);
    }
    let mut figures = Figures { left_out, ..Figures::read(at, &stats, &tubes, details) };
    // This connection uses and watches `default`, as every new one does.
    if let Some(tube) = figures.tubes.get_mut("default") {
        for key in ["current-watching", "current-using"] {
            tube.add(key, tube.number(key).saturating_sub(1));
        }
    }
    Ok(figures)
}

/// The body of the reply; `None` if it has none.
fn yaml(server: &mut Connection, command: Command) -> io::Result<Option<String>> {
    Ok(match server.ask_all(&[command])?.pop() {
        Some(Reply::Ok(yaml)) => Some(String::from_utf8_lossy(&yaml).into_owned()),
        _ => None,
    })
}
