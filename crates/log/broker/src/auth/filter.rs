//! Authorization for all APIs. Unauthorized parts are removed from a request before its handler
//! sees it, and their errors are added to the response.
//!
//! Each request type implements [`AccessFilter`]. The required permissions are the same as in Kafka
//! (KIP-11, KIP-430, KIP-679); `docs/reference/access.md` lists them.

use highwater_protocol::Request;

use super::authorizer::Authorizer;

/// A request that is authorized before it is handled.
pub(crate) trait AccessFilter: Request {
    /// Removes the parts of the request that the session is not authorized for.
    fn authorize(self, auth: &Authorizer) -> Authorization<Self>;
}

/// The result of authorizing a request.
pub(crate) enum Authorization<R: Request> {
    /// The request may proceed. The first field is the request without its unauthorized parts. The
    /// second field adds the errors for those parts to the response.
    Go(R, DeniedParts<R::Response>),
    /// The whole request is denied; send this response.
    No(R::Response),
}

/// The errors for the unauthorized parts of a request, stored as a closure that adds them to the
/// response.
pub(crate) struct DeniedParts<A>(Option<ResponseEdit<A>>);

type ResponseEdit<A> = Box<dyn FnOnce(&mut A) + Send>;

impl<R: Request> Authorization<R>
where
    R::Response: 'static,
{
    /// Allows the whole request.
    pub(crate) fn allow_all(request: R) -> Self {
        Self::Go(request, DeniedParts(None))
    }

    /// Allows the whole request if `allowed` is true. Otherwise denies it with the error response
    /// that `refusal` builds.
    pub(crate) fn all_or_nothing(
        request: R,
        allowed: bool,
        refusal: impl FnOnce(&R) -> R::Response,
    ) -> Self {
        if allowed { Self::allow_all(request) } else { Self::No(refusal(&request)) }
    }

    /// Allows a request whose unauthorized parts have already been removed.
    ///
    /// `entries` contains the error entries for the removed parts. After the handler has run, they
    /// are appended to the list that `select_list` selects in the response.
    pub(crate) fn with_denied_entries<T: Send + 'static>(
        request: R,
        entries: impl IntoIterator<Item = T>,
        select_list: fn(&mut R::Response) -> &mut Vec<T>,
    ) -> Self {
        let entries: Vec<T> = entries.into_iter().collect();
        if entries.is_empty() {
            return Self::allow_all(request);
        }
        Self::with_response_edit(request, move |response| select_list(response).extend(entries))
    }

    /// Allows a request whose unauthorized parts have already been removed.
    ///
    /// `edit` is later called on the handler's response, for example to add errors for the
    /// removed parts.
    pub(crate) fn with_response_edit(
        request: R,
        edit: impl FnOnce(&mut R::Response) + Send + 'static,
    ) -> Self {
        Self::Go(request, DeniedParts(Some(Box::new(edit))))
    }
}

impl<A> DeniedParts<A> {
    /// Adds the errors for the unauthorized parts to a response.
    pub(crate) fn add_to(self, answer: &mut A) {
        if let Some(add) = self.0 {
            add(answer);
        }
    }
}

/// Removes and returns the items of `items` for which `is_allowed` is false.
pub(crate) fn remove_denied<T>(items: &mut Vec<T>, is_allowed: impl Fn(&T) -> bool) -> Vec<T> {
    items.extract_if(.., |item| !is_allowed(item)).collect()
}
