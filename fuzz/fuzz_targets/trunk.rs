//! Arbitrary bytes at either end of a trunk: the decoders never panic, how the bytes are cut into
//! packets makes no difference, what is behind an error is not read, and a frame has one way to be
//! written. The first byte says where to cut.

#![no_main]

use beanpole_protocol::trunk::{
    ClientFrame, ClientFrameDecoder, FrameError, Incoming, LocalAnswer, MemberFrame,
    MemberFrameDecoder, Note, UnreceivedReport,
};
use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;

const PAYLOAD_BYTES_MAX: usize = 100;

fuzz_target!(|data: &[u8]| {
    let Some((&cut, input)) = data.split_first() else { return };
    let cut = usize::from(cut).min(input.len());
    check(input, cut, client_decoder, ClientFrame::encode);
    check(input, cut, member_decoder, MemberFrame::encode);
    let _report = UnreceivedReport::parse(&[b"unreceived ", input, b"\r\n"].concat());
    let _note = Note::parse(&[b"note ", input, b"\r\n"].concat());
    let payload = input.to_vec().into();
    assert!(LocalAnswer::parse(&payload).is_none_or(|answer| answer.payload() == payload));
    // Views and offers may have words that are ignored, so only the independence of the packets can be checked.
    let (left, right) = input.split_at(cut);
    assert_eq!(decode(&[input], view_decoder()), decode(&[left, right], view_decoder()));
});

type Next<F> = Box<dyn FnMut(&mut BytesMut) -> Result<Option<F>, FrameError>>;

fn client_decoder() -> Next<ClientFrame> {
    let mut decoder = ClientFrameDecoder::new(PAYLOAD_BYTES_MAX);
    Box::new(move |input| decoder.next_frame(input))
}

fn member_decoder() -> Next<MemberFrame> {
    let mut decoder = MemberFrameDecoder::new(PAYLOAD_BYTES_MAX);
    Box::new(move |input| decoder.next_frame(input))
}

fn view_decoder() -> Next<Incoming> {
    let mut decoder = MemberFrameDecoder::with_views(PAYLOAD_BYTES_MAX);
    Box::new(move |input| {
        let incoming = decoder.next_incoming(input)?;
        if let Some(Incoming::Stats(stats)) = &incoming {
            let _yaml = stats.yaml(std::time::Duration::MAX);
        }
        Ok(incoming)
    })
}

fn check<F: std::fmt::Debug + PartialEq>(
    input: &[u8],
    cut: usize,
    decoder: impl Fn() -> Next<F>,
    encode: impl Fn(&F, &mut BytesMut),
) {
    let (left, right) = input.split_at(cut);
    let whole = decode(&[input], decoder());
    assert_eq!(whole, decode(&[left, right], decoder()));
    let mut written = BytesMut::new();
    whole.0.iter().for_each(|frame| encode(frame, &mut written));
    assert!(input.starts_with(&written), "{:?} are written as {written:?}", whole.0);
}

fn decode<F>(packets: &[&[u8]], mut next_frame: Next<F>) -> (Vec<F>, Option<FrameError>) {
    let mut buffer = BytesMut::new();
    let mut frames = Vec::new();
    let mut failure = None;
    for packet in packets {
        buffer.extend_from_slice(packet);
        loop {
            match next_frame(&mut buffer) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
        }
    }
    (frames, failure)
}
