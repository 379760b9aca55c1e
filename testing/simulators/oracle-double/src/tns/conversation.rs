//! The request and response loop of one client connection.

use std::io::{self, ErrorKind};

use crate::tns::call::request::{Context, Request};
use crate::tns::call::session::{Failure, Session};
use crate::tns::double::Server;
use crate::tns::fault::Answer;
use crate::tns::handshake::connect::{self, Connect};
use crate::tns::handshake::logon::{self, Credentials};
use crate::tns::handshake::negotiation;
use crate::tns::handshake::verifier::Verifier;
use crate::tns::wire::completion;
use crate::tns::wire::link::Link;
use crate::tns::wire::message::{self, FieldVersion};
use crate::tns::wire::packet::Framing;
use crate::tns::wire::reader::{Reader, malformed};
use crate::tns::wire::writer::Writer;
use crate::tns::{Fault, Ora, Profile};

const NOT_LOGGED_ON: u32 = 1012;
const CANCELLED: u32 = 1013;
const MALFORMED: u32 = 3137;

pub(crate) struct Conversation<'a> {
    server: &'a Server,
    link: Link,
    service: &'a str,
    marks_ends: bool,
    version: FieldVersion,
    verifier: Verifier,
    pub(crate) session: Option<Session>,
}

impl<'a> Conversation<'a> {
    /// Answers the connect packet. Returns `None` if the connection was refused or redirected.
    pub(crate) fn begin(server: &'a Server, mut link: Link) -> io::Result<Option<Self>> {
        let (listening, connect) = (&server.listening, Connect::read(&mut link)?);
        let fault = server.plan.lock().draw();
        let (packets, service) =
            match (fault, connect.service(&listening.services), listening.redirect) {
                (Some(Fault::Refuse(number)), ..) | (_, Err(number), _) => {
                    (connect::refuse(number), None)
                }
                (_, _, Some(to)) => (connect.redirect(to, listening.tls.is_some()), None),
                (_, Ok(service), None) => (connect.accept(listening), Some(service)),
            };
        Answer::plain(packets).deliver(fault, &mut link)?;
        link.framing = Framing::Accepted { unit: connect.unit(listening) };
        Ok(service.map(|service| Self {
            server,
            link,
            service,
            marks_ends: connect.is_modern(listening.profile),
            version: listening.profile.field_version(),
            verifier: Verifier::new(&listening.password),
            session: None,
        }))
    }

    /// Serves requests until the connection ends. Reports a malformed request to the client as
    /// ORA-03137.
    pub(crate) fn hold(mut self) -> io::Result<()> {
        let end = loop {
            if let Err(end) = self.exchange() {
                break end;
            }
        };
        if end.kind() != ErrorKind::InvalidData {
            return Ok(());
        }
        let error =
            Ora::new(MALFORMED, format!("malformed TTC packet from client rejected: {end}"));
        self.link.send(&self.error(0, &error))
    }

    fn exchange(&mut self) -> io::Result<()> {
        let request = self.request()?;
        let fault = self.server.plan.lock().draw();
        self.answer(request, fault)?.deliver(fault, &mut self.link)
    }

    fn request(&mut self) -> io::Result<Request> {
        if !self.link.await_request()? {
            return Ok(Request::Break);
        }
        let binds = |cursor| self.session.as_ref()?.binds(cursor);
        let context = Context { version: self.version, binds: &binds };
        let (request, closed) = context.read(&mut Reader::new(&mut self.link))?;
        self.session.iter_mut().for_each(|session| session.close(&closed));
        if self.link.has_unread() { Err(malformed("bytes behind a request")) } else { Ok(request) }
    }

    fn answer(&mut self, request: Request, fault: Option<Fault>) -> io::Result<Answer> {
        let cursor = if let Request::Execute(call) = &request { call.cursor } else { 0 };
        // End-of-response marks start after the negotiation.
        let marked =
            self.marks_ends && !matches!(request, Request::Protocol | Request::DataTypes(_));
        let mut out = Writer::default();
        let outcome = match fault {
            Some(Fault::Refuse(number)) if !matches!(request, Request::Break) => {
                Err(Ora::new(number, "refused as planned").into())
            }
            _ => self.carry_out(request, &mut out),
        };
        let (resets, error) = match outcome {
            Ok(()) => return Ok(Answer::plain(self.packets(out, marked))),
            Err(Failure::Ora(error)) => (self.server.listening.profile == Profile::V19, error),
            Err(Failure::Break) => (true, Ora::new(CANCELLED, Failure::Break)),
            Err(Failure::Link(error)) => return Err(error),
        };
        Ok(Answer { resets, packets: self.error(cursor, &error) })
    }

    fn carry_out(&mut self, request: Request, out: &mut Writer) -> Result<(), Failure> {
        let listening = &self.server.listening;
        match request {
            Request::Protocol => negotiation::write_protocol(listening.profile, out),
            Request::DataTypes(offered) => {
                self.version = self.version.min(offered);
                negotiation::write_data_types(out);
            }
            Request::Challenge => {
                logon::write_challenge(&self.verifier, listening.only_11g_verifier, out)
            }
            Request::FastLogon(offered) => {
                let steps = [Request::Protocol, Request::DataTypes(offered), Request::Challenge];
                steps.into_iter().try_for_each(|step| self.carry_out(step, out))?;
            }
            Request::Authenticate(credentials) => self.log_on(&credentials, out)?,
            Request::Execute(call) => {
                let session = self
                    .session
                    .as_mut()
                    .ok_or_else(|| Ora::new(NOT_LOGGED_ON, "not logged on"))?;
                session.execute(call, &mut self.link, out)?;
            }
            Request::Nothing => completion::write_status(out),
            Request::LogOff => {
                self.session = None;
                completion::write_status(out);
            }
            Request::Break => return Err(Failure::Break),
        }
        Ok(())
    }

    fn log_on(&mut self, credentials: &Credentials, out: &mut Writer) -> Result<(), Ora> {
        let Server { listening, backend, .. } = self.server;
        let proof = credentials.check(&self.verifier, listening)?;
        self.session =
            Some(Session::new(backend.open(self.service, &listening.user)?, self.version));
        logon::write_welcome(&proof, listening.profile, self.service, out);
        Ok(())
    }

    fn error(&self, cursor: u64, error: &Ora) -> Vec<u8> {
        let mut out = Writer::default();
        completion::write(cursor, Some(error), self.version, &mut out);
        self.packets(out, self.marks_ends)
    }

    fn packets(&self, mut out: Writer, marked: bool) -> Vec<u8> {
        if marked {
            out.byte(message::END_OF_RESPONSE);
        }
        self.link.framing.data(&out.0, marked)
    }
}
