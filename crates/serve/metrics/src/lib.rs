//! What a server or an agent reports about itself. It knows neither the server nor HTTP.
//!
//! The server posts its phase and, once a second, a copy of its figures on the [`Board`]. Readers never wait for the
//! server, so they get an answer while the disk hangs. The figures of tubes, of which there may be many, are in a copy
//! of their own that is made when somebody asks. `family` writes metrics as text, and `causes` counts refusals.

mod attention;
mod board;
mod causes;
mod family;
mod tube_copy;
mod tubes;

pub use attention::attention_families;
pub use beanpole_protocol::admin::PHASE_ENDING;
pub use board::{Board, ConsoleLinks, Health, PHASE_NO_MEMBER};
pub use causes::{Cause, REFUSALS_LASTING, RefusalCounters};
pub use family::{Family, Format, Value};
pub use tube_copy::{TubeCopy, TubeFigures};
pub use tubes::{Selection, Shown};
