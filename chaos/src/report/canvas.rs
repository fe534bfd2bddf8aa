//! What all parts of the picture share: its width, its time axis, and its text style.

use std::io;

use plotters::coord::Shift;
use plotters::drawing::DrawingAreaErrorKind;
use plotters::prelude::{Color, DrawingArea, IntoFont, RGBColor, SVGBackend, TextStyle};
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::series::Series;
use beanpole_testbed::clock::Moment;

/// Units of the picture, which scales with the page.
pub(super) const WIDTH: u32 = 1200;
pub(super) const LEFT: i32 = 76;
pub(super) const RIGHT: i32 = 16;
/// About one character of a label.
pub(super) const CHARACTER_WIDTH: i32 = 7;
pub(super) const WIDTH_OF_PLOTS: i32 = WIDTH as i32 - LEFT - RIGHT;

pub(super) type DrawError = DrawingAreaErrorKind<io::Error>;
pub(super) type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// The horizontal position of a moment, which is the same in all parts of the picture.
pub(super) fn x_of(at: Moment, series: &Series) -> i32 {
    let width = f64::from(WIDTH_OF_PLOTS);
    let share = seconds(at) / series.end_seconds();
    LEFT + (share * width).round() as i32
}

/// A text style. `side` says which side of the text is at its position.
pub(super) fn text(size: i32, colour: RGBColor, side: HPos) -> TextStyle<'static> {
    let font = ("sans-serif", size).into_font();
    TextStyle { font, color: colour.to_backend_color(), pos: Pos::new(side, VPos::Center) }
}

/// The seconds since the run began.
pub(super) fn seconds(at: Moment) -> f64 {
    at.since(Moment::default()).as_secs_f64()
}
