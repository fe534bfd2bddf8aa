//! Writes logs as the versions of beanstalkd do on different machines.

/// A version, and a kind of machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Aligned7,
    Packed7,
    Aligned5,
    Packed5,
    /// On 32-bit ARM.
    Arm5,
}

impl Kind {
    pub(super) const ALL: [Self; 5] =
        [Self::Aligned7, Self::Packed7, Self::Aligned5, Self::Packed5, Self::Arm5];

    fn version(self) -> u32 {
        if matches!(self, Self::Aligned7 | Self::Packed7) { 7 } else { 5 }
    }
}

pub(super) struct Record {
    id: u64,
    state: u8,
    tube: &'static str,
    body: Vec<u8>,
}

/// A record with a tube and a body.
pub(super) fn full(id: u64, state: u8, tube: &'static str, body: &[u8]) -> Record {
    Record { id, state, tube, body: [body, b"\r\n"].concat() }
}

/// A record that changes a job.
pub(super) fn short(id: u64, state: u8) -> Record {
    Record { id, state, tube: "", body: b"\r\n".to_vec() }
}

/// A file.
pub(super) struct Written {
    kind: Kind,
    bytes: Vec<u8>,
}

impl Written {
    pub(super) fn new(kind: Kind) -> Self {
        Self { kind, bytes: kind.version().to_le_bytes().to_vec() }
    }

    pub(super) fn add(&mut self, record: &Record) {
        let Record { id, state, tube, body } = record;
        let is_packed = matches!(self.kind, Kind::Packed7 | Kind::Packed5);
        let prefix = if self.kind == Kind::Aligned5 { 8 } else { 4 };
        self.bytes.extend_from_slice(&(tube.len() as u64).to_le_bytes()[..prefix]);
        self.bytes.extend_from_slice(tube.as_bytes());
        let nanos = if self.kind.version() == 7 { 1 } else { 1000 };
        let second = 1_000_000_000;
        let long = |nanoseconds: u64| (nanoseconds / nanos).to_le_bytes().to_vec();
        let gap = vec![0; if is_packed { 0 } else { 4 }];
        let mut fields = [
            id.to_le_bytes().to_vec(),
            (1000 + *id as u32).to_le_bytes().to_vec(),
            gap.clone(),
            long(id * second),
            long((60 + id) * second),
            (body.len() as u32).to_le_bytes().to_vec(),
            gap,
            long((1_700_000_000 + id) * second + 1000),
            long((1_800_000_000 + id) * second + 1000),
        ]
        .concat();
        (1_u32..=5).for_each(|count| fields.extend_from_slice(&count.to_le_bytes()));
        fields.push(*state);
        if self.kind.version() == 7 {
            fields.extend_from_slice(&[0; 3]);
        }
        self.bytes.extend_from_slice(&fields);
        if !tube.is_empty() {
            self.bytes.extend_from_slice(body);
        }
    }

    /// As beanstalkd leaves a file that is full.
    pub(super) fn cut(&self) -> Vec<u8> {
        self.bytes.clone()
    }

    /// As beanstalkd has the file that it writes to.
    pub(super) fn filled(&self, length: usize) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        bytes.resize(length, 0);
        bytes
    }
}
