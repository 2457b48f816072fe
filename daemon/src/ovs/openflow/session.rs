//! An OpenFlow session on a bridge's management socket.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::Error;
use super::flow::{ALL_TABLES, ANY, Flow, Seen, match_field};
use super::wire::{Message, Reader, VERSION, Writer, kind};

/// Timeout for each reply.
const TIMEOUT: Duration = Duration::from_secs(5);

const FLOW_STATS: u16 = 1;
const FLOW_MONITOR: u16 = 16;
/// Flag: more parts of the reply follow.
const MORE: u16 = 1;
/// Monitor flags: added, removed and modified flows.
const ALL_CHANGES: u16 = 2 | 4 | 8;

const OPEN: u16 = 0;
const COMMIT: u16 = 4;
const COMMITTED: u16 = 5;
/// Bundle flags: atomic and ordered.
const ATOMIC_ORDERED: u16 = 1 | 2;

/// `OFPAT_SET_FIELD`, and the basic OXM fields.
const SET_FIELD: u16 = 25;
const IN_PORT: u32 = 0;
const METADATA: u32 = 2;
const ETH_SRC: u32 = 4;
const ETH_TYPE: u32 = 5;
const IPV4_DST: u32 = 12;
const IPV6_DST: u32 = 27;

const fn oxm(field: u32, length: u32) -> u32 {
    0x8000 << 16 | field << 9 | length
}

/// An OpenFlow session. It is unusable after an error or a cancelled request.
#[derive(Debug)]
pub struct Session {
    bridge: String,
    stream: UnixStream,
    buffer: Vec<u8>,
    xid: u32,
}

impl Session {
    /// Connects to the bridge's socket in `folder`.
    ///
    /// # Errors
    /// If the connection fails or the bridge lacks OpenFlow 1.4.
    pub async fn open(folder: &Path, bridge: &str) -> Result<Self, Error> {
        let failed = |source| Error::Socket { bridge: bridge.to_owned(), source };
        let connect = UnixStream::connect(folder.join(format!("{bridge}.mgmt")));
        let silent = |_| Error::Silent { bridge: bridge.to_owned() };
        let stream = tokio::time::timeout(TIMEOUT, connect).await.map_err(silent)?.map_err(failed)?;
        let mut session = Self { bridge: bridge.to_owned(), stream, buffer: Vec::new(), xid: 1 };
        let mut versions = Writer::default();
        versions.u16(1).u16(8).u32(1 << VERSION);
        let greeting = Message::new(kind::HELLO, 1, versions.0);
        session.send(&[greeting]).await?;
        let answer = session.read_with_timeout().await?;
        if answer.kind != kind::HELLO || !answer.speaks() {
            return Err(Error::Version { bridge: session.bridge });
        }
        Ok(session)
    }

    /// Flows of all tables whose cookie is `cookie` where `mask` has ones.
    ///
    /// # Errors
    /// If OVS does not answer.
    pub async fn flows(&mut self, cookie: u64, mask: u64) -> Result<Vec<Seen>, Error> {
        let bytes = self.dump(ALL_TABLES, (cookie, mask), &[]).await?;
        Seen::read_all(&bytes).ok_or_else(|| self.malformed("a flow"))
    }

    /// The statistics of the flows whose match includes these OXM fields.
    async fn dump(&mut self, table: u8, (cookie, mask): (u64, u64), fields: &[u8]) -> Result<Vec<u8>, Error> {
        let mut body = Writer::default();
        body.u16(FLOW_STATS).u16(0).zeros(4);
        body.u8(table).zeros(3).u32(ANY).u32(ANY).zeros(4).u64(cookie).u64(mask);
        match_field(&mut body, fields);
        let xid = self.ask(kind::MULTIPART_REQUEST, body.0).await?;
        let mut all = Vec::new();
        loop {
            let answer = self.answer(xid, kind::MULTIPART_REPLY).await?;
            let mut reader = Reader(&answer.body);
            let (Some(FLOW_STATS), Some(flags), Some(_)) = (reader.u16(), reader.u16(), reader.u32()) else {
                return Err(self.malformed("a flow statistics reply"));
            };
            all.extend(reader.0);
            if flags & MORE == 0 {
                return Ok(all);
            }
        }
    }

    /// Whether any flow matches on a source MAC address and a destination.
    pub(crate) async fn has_flow(&mut self, source: [u8; 6], destination: IpAddr) -> Result<bool, Error> {
        let mut fields = Writer::default();
        fields.u32(oxm(ETH_SRC, 6)).bytes(&source).u32(oxm(ETH_TYPE, 2));
        match destination {
            IpAddr::V4(ip) => fields.u16(0x0800).u32(oxm(IPV4_DST, 4)).bytes(&ip.octets()),
            IpAddr::V6(ip) => fields.u16(0x86dd).u32(oxm(IPV6_DST, 16)).bytes(&ip.octets()),
        };
        Ok(!self.dump(ALL_TABLES, (0, 0), &fields.0).await?.is_empty())
    }

    /// Whether a table has a flow that needs these bits of `reg0` to be set, with this cookie if one is given.
    pub(crate) async fn has_flow_for_bits(
        &mut self,
        table: u8,
        bits: u32,
        cookie: Option<u64>,
    ) -> Result<bool, Error> {
        const NXM_NX_REG0_MASKED: u32 = 0x0001_0108;
        let mut fields = Writer::default();
        fields.u32(NXM_NX_REG0_MASKED).u32(bits).u32(bits);
        let cookie = cookie.map_or((0, 0), |cookie| (cookie, u64::MAX));
        Ok(!self.dump(table, cookie, &fields.0).await?.is_empty())
    }

    /// The tunnel key of a port's logical switch, which OVN's first table writes to the metadata.
    pub(crate) async fn datapath_of(&mut self, port: u32) -> Result<Option<u32>, Error> {
        let (mut fields, mut action) = (Writer::default(), Writer::default());
        fields.u32(oxm(IN_PORT, 4)).u32(port);
        action.u16(SET_FIELD).u16(16).u32(oxm(METADATA, 8)).u32(0);
        let flows = self.dump(0, (0, 0), &fields.0).await?;
        Ok(flows.windows(16).find_map(|bytes| Reader(bytes.strip_prefix(&action.0[..])?).u32()))
    }

    /// Atomically deletes and adds flows.
    ///
    /// # Errors
    /// If the bridge rejects the bundle, nothing has changed. After a timeout the outcome is unknown.
    pub async fn exchange(&mut self, gone: &[&Seen], new: &[&Flow]) -> Result<(), Error> {
        let control = |kind: u16| {
            let mut body = Writer::default();
            body.u32(1).u16(kind).u16(ATOMIC_ORDERED);
            body.0
        };
        let mut messages = vec![Message::new(kind::BUNDLE_CONTROL, self.next(), control(OPEN))];
        let bodies = gone.iter().map(|seen| seen.delete()).chain(new.iter().map(|flow| flow.add()));
        for body in bodies {
            let xid = self.next();
            let mut add = Writer::default();
            add.u32(1).zeros(2).u16(ATOMIC_ORDERED).bytes(&Message::new(kind::FLOW_MOD, xid, body).encode());
            messages.push(Message::new(kind::BUNDLE_ADD, xid, add.0));
        }
        // OVS would commit the bundle without a message that it rejected, so check for errors first. An uncommitted
        // bundle is discarded with the session.
        let barrier = self.next();
        messages.push(Message::new(kind::BARRIER_REQUEST, barrier, Vec::new()));
        self.send(&messages).await?;
        self.answer(barrier, kind::BARRIER_REPLY).await?;
        let commit = self.ask(kind::BUNDLE_CONTROL, control(COMMIT)).await?;
        let answer = self.answer(commit, kind::BUNDLE_CONTROL).await?;
        let mut reader = Reader(&answer.body);
        match (reader.u32(), reader.u16()) {
            (Some(1), Some(COMMITTED)) => Ok(()),
            _ => Err(self.malformed("a bundle reply")),
        }
    }

    /// Subscribes to flow changes; see [`Session::changed`]. Returns `false` if unsupported (OVS before 2.16), in
    /// which case only the end of the session is detected.
    ///
    /// # Errors
    /// If OVS does not answer.
    pub async fn watch(&mut self) -> Result<bool, Error> {
        let mut body = Writer::default();
        body.u16(FLOW_MONITOR).u16(0).zeros(4);
        body.u32(1).u32(ANY).u32(ANY).u16(ALL_CHANGES).u8(ALL_TABLES).u8(0);
        match_field(&mut body, &[]);
        let xid = self.ask(kind::MULTIPART_REQUEST, body.0).await?;
        match self.answer(xid, kind::MULTIPART_REPLY).await {
            Ok(_) => Ok(true),
            Err(Error::Refused { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Waits until a flow of the bridge changes, whoever does it.
    ///
    /// # Errors
    /// If the session ends: ovs-vswitchd or the bridge is gone.
    pub async fn changed(&mut self) -> Result<(), Error> {
        loop {
            let message = self.read().await?;
            if message.kind == kind::MULTIPART_REPLY && Reader(&message.body).u16() == Some(FLOW_MONITOR) {
                return Ok(());
            }
        }
    }

    fn next(&mut self) -> u32 {
        self.xid = self.xid.wrapping_add(1).max(2);
        self.xid
    }

    fn malformed(&self, what: &'static str) -> Error {
        Error::Malformed { bridge: self.bridge.clone(), what }
    }

    async fn ask(&mut self, kind: u8, body: Vec<u8>) -> Result<u32, Error> {
        let xid = self.next();
        self.send(&[Message::new(kind, xid, body)]).await?;
        Ok(xid)
    }

    async fn send(&mut self, messages: &[Message]) -> Result<(), Error> {
        let bytes: Vec<u8> = messages.iter().flat_map(Message::encode).collect();
        let sent = tokio::time::timeout(TIMEOUT, self.stream.write_all(&bytes)).await;
        let sent = sent.map_err(|_| Error::Silent { bridge: self.bridge.clone() })?;
        sent.map_err(|source| Error::Socket { bridge: self.bridge.clone(), source })
    }

    /// Waits for the reply to `xid`. An error for any message fails the request, as it may belong to the same
    /// bundle.
    async fn answer(&mut self, xid: u32, wanted: u8) -> Result<Message, Error> {
        loop {
            let message = self.read_with_timeout().await?;
            if let Some((kind, code)) = message.error() {
                return Err(Error::Refused { bridge: self.bridge.clone(), kind, code });
            }
            if message.kind == wanted && message.xid == xid {
                return Ok(message);
            }
        }
    }

    async fn read_with_timeout(&mut self) -> Result<Message, Error> {
        let silent = Error::Silent { bridge: self.bridge.clone() };
        tokio::time::timeout(TIMEOUT, self.read()).await.unwrap_or(Err(silent))
    }

    /// Reads the next message, answering echo requests.
    async fn read(&mut self) -> Result<Message, Error> {
        loop {
            let split = Message::split(&self.buffer).map_err(|what| self.malformed(what))?;
            if let Some((message, length)) = split {
                self.buffer.drain(..length);
                if message.kind == kind::ECHO_REQUEST {
                    self.send(&[Message { kind: kind::ECHO_REPLY, ..message }]).await?;
                    continue;
                }
                return Ok(message);
            }
            let read = self.stream.read_buf(&mut self.buffer).await;
            let read = read.and_then(|count| match count {
                0 => Err(std::io::ErrorKind::UnexpectedEof.into()),
                count => Ok(count),
            });
            read.map_err(|source| Error::Socket { bridge: self.bridge.clone(), source })?;
        }
    }
}
