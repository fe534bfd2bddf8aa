//! Text with an indentation that shows how it is nested.

/// The longest text. Deeply nested data would become many times as long as it was.
const TEXT_BYTES_MAX: usize = 2 << 20;

#[derive(Debug, Default)]
pub(super) struct Outline {
    text: String,
    depth: usize,
}

impl Outline {
    pub(super) fn add(&mut self, text: &str) {
        self.text.push_str(text);
    }

    /// Adds the beginning of something nested. `None` if the text has become too long.
    pub(super) fn open(&mut self, sign: &str) -> Option<()> {
        self.add(sign);
        self.depth += 1;
        self.next_line()
    }

    /// Adds the end of what [`open`](Self::open) began.
    pub(super) fn close(&mut self, sign: &str) -> Option<()> {
        self.depth = self.depth.checked_sub(1)?;
        self.next_line()?;
        self.add(sign);
        Some(())
    }

    /// Begins a line. `None` if the text has become too long.
    pub(super) fn next_line(&mut self) -> Option<()> {
        self.text.push('\n');
        self.text.extend(std::iter::repeat_n("  ", self.depth));
        (self.text.len() <= TEXT_BYTES_MAX).then_some(())
    }

    pub(super) fn into_text(self) -> String {
        self.text
    }
}
