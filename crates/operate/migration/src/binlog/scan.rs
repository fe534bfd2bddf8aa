//! Goes through all records of a log, in order, and names what is none.

use std::path::PathBuf;

use super::error::LogError;
use super::layout::Layout;
use super::log::{Kind, Log, LogFile, VERSION_BYTES};
use super::record::{Misfit, Record};
use super::window::Window;

/// How much of a file is read at once, bytes.
const WINDOW_BYTES: usize = 1 << 20;

/// A part of the log that holds no record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {length} bytes at offset {offset}: {why}", path.display())]
pub(crate) struct Span {
    /// The file.
    pub(crate) path: PathBuf,
    /// Where it begins in the file, bytes.
    pub(crate) offset: u64,
    /// Its length, bytes.
    pub(crate) length: u64,
    /// What is wrong there.
    pub(crate) why: String,
}

/// What is found in the log.
pub(super) enum Item {
    /// A record, with its place in the log: the lengths of all files before its own, and its offset.
    Record(u64, Record),
    /// The last write to a file was cut off. It was never acknowledged.
    Torn(Span),
    /// Records are lost here.
    Damage(Span),
}

/// Reads the log from the first record to the last.
pub(super) struct Scan<'a> {
    log: &'a Log,
    /// The position of the file that is read next.
    position: usize,
    open: Option<OpenFile<'a>>,
}

struct OpenFile<'a> {
    file: &'a LogFile,
    layout: Layout,
    window: Window,
    /// Where the next record begins.
    offset: u64,
    /// Progress was told up to here.
    told: u64,
}

impl<'a> Scan<'a> {
    pub(super) fn new(log: &'a Log) -> Self {
        Self { log, position: 0, open: None }
    }

    /// The next item, or `None` at the end of the log.
    pub(super) fn next(&mut self) -> Result<Option<Item>, LogError> {
        loop {
            if let Some(open) = &mut self.open {
                if let Some(item) = open.next()? {
                    open.tell(self.log);
                    return Ok(Some(item));
                }
                self.open = None;
            }
            let Some(file) = self.log.files.get(self.position) else { return Ok(None) };
            self.position += 1;
            if let Some(damage) = self.open(file)? {
                return Ok(Some(Item::Damage(damage)));
            }
        }
    }

    /// The file in which the last record is.
    pub(super) fn window(&mut self) -> &mut Window {
        &mut self.open.as_mut().expect("a record was read").window
    }

    /// Opens the file if it has records. Returns what is missing before it or in it.
    fn open(&mut self, file: &'a LogFile) -> Result<Option<Span>, LogError> {
        match file.kind {
            Kind::Records(layout) => {
                let window = Window::open(&file.path, WINDOW_BYTES)?;
                let offset = VERSION_BYTES;
                self.open = Some(OpenFile { file, layout, window, offset, told: 0 });
            }
            Kind::Unused => {}
            Kind::Unknown(version) => {
                let why = format!("unsupported binlog version {version}");
                return Ok(Some(file.span(0, file.length, why)));
            }
        }
        let before = self.position.checked_sub(2).map(|before| self.log.files[before].number);
        let is_gap = before.is_some_and(|before| before + 1 != file.number);
        Ok(is_gap.then(|| file.span(0, 0, "earlier binlog files are missing".to_owned())))
    }
}

impl OpenFile<'_> {
    fn next(&mut self) -> Result<Option<Item>, LogError> {
        let (file, offset) = (self.file, self.offset);
        if offset >= file.length {
            return Ok(None);
        }
        let Misfit { why, end } = match Record::read(&mut self.window, &self.layout, offset)? {
            Ok(record) => {
                self.offset = record.end;
                return Ok(Some(Item::Record(file.start + offset, record)));
            }
            Err(misfit) => misfit,
        };
        let used = file.used()?;
        if used <= offset {
            return Ok(None);
        }
        self.offset = self.next_record(offset + 1, used)?;
        let span = file.span(offset, self.offset - offset, why.to_owned());
        // A damaged length may seem to reach behind the end, too, but then there are others behind it.
        let is_torn = used <= end && self.offset == used;
        Ok(Some(if is_torn { Item::Torn(span) } else { Item::Damage(span) }))
    }

    /// Searches for a record behind a damaged one, from `offset` on. Returns `used` if there is none.
    /// Another record must follow, or the end, because bodies may hold anything.
    fn next_record(&mut self, offset: u64, used: u64) -> Result<u64, LogError> {
        for offset in offset..used {
            if let Ok(record) = Record::read(&mut self.window, &self.layout, offset)?
                && (record.end >= used
                    || Record::read(&mut self.window, &self.layout, record.end)?.is_ok())
            {
                return Ok(offset);
            }
        }
        Ok(used)
    }

    fn tell(&mut self, log: &Log) {
        if self.offset - self.told >= WINDOW_BYTES as u64 {
            self.told = self.offset;
            log.progress.tell(self.file.start + self.offset, log.bytes());
        }
    }
}

impl LogFile {
    fn span(&self, offset: u64, length: u64, why: String) -> Span {
        Span { path: self.path.clone(), offset, length, why }
    }
}
