//! Logging in to the console, and out of it.

use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use highwater_access::{AuthorizationHeader, Password};
use highwater_pipeline_traits::text::segment;
use serde_json::{Map, Value, json};

use super::visit::{self, Visit, text};
use super::{Console, HOME, render};
use crate::sessions;

pub(super) const PATH: &str = "/console/login";

/// The session cookie of a request.
pub(super) struct Cookie {
    name: String,
    /// The session secret from the cookie. Empty if the request has no session cookie.
    pub(super) secret: String,
}

impl Cookie {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let texts = |name| headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
        // Browsers share cookies among all ports of a host, where several servers may listen.
        let port =
            texts(header::HOST).find_map(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
        let name = format!("highwater_session_{}", port.unwrap_or(0));
        let mut pairs = texts(header::COOKIE).flat_map(|line| line.split(';'));
        let secret = pairs.find_map(|pair| pair.trim().strip_prefix(&name)?.strip_prefix('='));
        Self { secret: secret.unwrap_or_default().to_owned(), name }
    }

    /// Returns a redirect to `to` that sets the session cookie to `secret`. An empty `secret`
    /// deletes the cookie.
    fn redirect(&self, console: &Console, secret: &str, to: &str) -> Response {
        let seconds = if secret.is_empty() { 0 } else { sessions::LIFETIME.as_secs() };
        let secure = if console.is_secure { "; Secure" } else { "" };
        let cookie = format!(
            "{}={secret}; Path=/console; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}",
            self.name
        );
        ([(header::SET_COOKIE, cookie)], Redirect::to(to)).into_response()
    }
}

/// Returns the page to show after the login. Only console paths are accepted, which prevents an
/// open redirect.
fn destination(fields: &Map<String, Value>) -> &str {
    let next = text(fields, "next");
    if next.starts_with(HOME) && next.bytes().all(|it| it.is_ascii_graphic()) { next } else { HOME }
}

/// Redirects an unauthenticated request to the login page.
///
/// For a GET request, `page` is the URL to return to after the login. For a form submission, `page`
/// is `None` and `path` is the URL that the form was posted to.
pub(super) fn required(page: Option<&str>, path: &str) -> Response {
    // `undone` makes the login page report that the submitted form was not processed.
    let query = match (page, path.rsplit_once('/')) {
        (Some(page), _) => format!("next={}", segment(page)),
        (None, Some((_, "logout"))) => return Redirect::to(PATH).into_response(),
        (None, Some((connector, _))) if connector.starts_with("/console/connectors/") => {
            format!("next={}&undone=true", segment(connector))
        }
        (None, _) => format!("next={}&undone=true", segment(path)),
    };
    Redirect::to(&format!("{PATH}?{query}")).into_response()
}

fn page(status: StatusCode, fields: &Map<String, Value>, error: Option<&str>) -> Response {
    let data = json!({ "next": destination(fields), "name": text(fields, "name"), "error": error, "undone": text(fields, "undone") });
    render::page(status, "login.html", &json!({ "section": "login" }), &data)
}

pub(super) async fn form(State(console): State<Arc<Console>>, request: Request) -> Response {
    let authentication = (console.authenticate)(&request);
    let fields = visit::fields(request).await;
    match authentication.await {
        Ok(_) => Redirect::to(destination(&fields)).into_response(),
        Err(_) => page(StatusCode::OK, &fields, None),
    }
}

/// Handles the login form. The listener's origin check keeps other sites from submitting it.
pub(super) async fn submit(State(console): State<Arc<Console>>, request: Request) -> Response {
    let cookie = Cookie::of(request.headers());
    let (mut head, body) = request.into_parts();
    let fields = visit::fields(Request::from_parts(head.clone(), body)).await;

    // The credentials are checked as an `Authorization` header. Without a name, the secret is a token.
    let name = text(&fields, "name").trim();
    let secret = text(&fields, "password");
    let credentials = match name {
        "" => AuthorizationHeader::Bearer(secret.trim().to_owned().into()),
        _ => AuthorizationHeader::Basic(name.to_owned(), Password::new(secret.as_bytes())),
    };
    let header = HeaderValue::from_str(&credentials.to_header());
    head.headers.insert(header::AUTHORIZATION, header.unwrap_or(HeaderValue::from_static("")));
    let authentication = (console.authenticate)(&Request::from_parts(head, Body::empty()));
    let pass = match authentication.await {
        Ok(pass) => pass,
        Err(denial) => return page(StatusCode::FORBIDDEN, &fields, Some(&denial)),
    };

    console.sessions.end(&cookie.secret);
    match console.sessions.start(pass, Instant::now()) {
        Some(secret) => cookie.redirect(&console, &secret, destination(&fields)),
        None => {
            page(StatusCode::INTERNAL_SERVER_ERROR, &fields, Some("no session could be created"))
        }
    }
}

pub(super) async fn log_out(visit: Visit) -> Response {
    visit.console.sessions.end(&visit.cookie.secret);
    visit.cookie.redirect(&visit.console, "", PATH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_only_to_the_console() {
        let after =
            |next: &str| destination(&Map::from_iter([("next".into(), next.into())])).to_owned();
        assert_eq!(after("/console/topics?q=a"), "/console/topics?q=a");
        for next in ["", "//example.org/console/", "https://example.org", "/console/\r\nX: y"] {
            assert_eq!(after(next), HOME);
        }
    }
}
