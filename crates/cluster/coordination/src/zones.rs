//! Looks up time zones in the system's database.

use jiff::tz::{TimeZone, TimeZoneDatabase};
use parking_lot::Mutex;

/// The zone of a schedule without `schedule_zone`. It needs no database.
pub(crate) const UTC: &str = "UTC";

/// jiff's global database is opened only once, so it would never notice that tzdata was installed.
static DATABASE: Mutex<TimeZoneDatabase> = Mutex::new(TimeZoneDatabase::none());

/// A series of lookups. The first unknown name reopens the database. Later ones do not, because that lists
/// directories while clients wait.
#[derive(Debug, Default)]
pub(crate) struct Zones {
    is_reopened: bool,
}

impl Zones {
    pub(crate) fn find(&mut self, name: &str) -> Option<TimeZone> {
        if name == UTC {
            return Some(TimeZone::UTC);
        }
        let mut database = DATABASE.lock();
        if database.get(name).is_err() && !std::mem::replace(&mut self.is_reopened, true) {
            *database = TimeZoneDatabase::from_env();
        }
        database.get(name).ok().filter(|zone| !zone.is_unknown())
    }
}
