//! Finds the route of a request, and calls its handler.
//!
//! The handlers and their arguments are axum's, but its router is not used. A request's route must be known before its
//! login, and routing it a second time through boxed services would take a tenth of a publish's instructions.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::http::Method;
use axum::response::Response;
use futures_util::future::BoxFuture;
use listener_http::Connection;
use model::ErrorCode;
use percent_encoding::percent_decode_str;

use crate::door::Door;
use crate::error::HttpError;
use crate::route::RouteTable;

/// The metrics label of the paths that no route has.
pub(crate) const UNMATCHED: &str = "unmatched";

pub(crate) type ResponseFuture = BoxFuture<'static, Response>;

/// The values besides the request from which a handler's arguments are extracted.
#[derive(Debug)]
pub struct RequestContext {
    /// The door with the rights of the request's client.
    pub(crate) door: Door,
    pub(crate) connection: Arc<Connection>,
    /// The route's path, with parameters in braces.
    pub(crate) pattern: &'static str,
}

/// A route's handler, with the type of its arguments erased.
pub struct Endpoint(Box<dyn Fn(Request, RequestContext) -> ResponseFuture + Send + Sync>);

/// The endpoints of a [`RouteTable`], grouped by path.
#[derive(Debug)]
pub(crate) struct Router {
    table: RouteTable,
    resources: Vec<Resource>,
}

/// The routes that have the same path.
#[derive(Debug)]
struct Resource {
    pattern: &'static str,
    /// The fixed text before, between and after the pattern's parameters.
    literals: Vec<&'static str>,
    methods: Vec<(&'static str, Endpoint)>,
}

/// The result of looking up a request's path.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PathMatch {
    /// The path of the matching routes, or [`UNMATCHED`].
    pub(crate) pattern: &'static str,
    resource: Option<usize>,
}

pub fn endpoint<Arguments>(
    handler: impl Handler<Arguments, RequestContext, Future = ResponseFuture>,
) -> Endpoint {
    Endpoint(Box::new(move |request, context| {
        handler.clone().call(request, context)
    }))
}

impl Endpoint {
    pub(crate) fn call(&self, request: Request, context: RequestContext) -> ResponseFuture {
        self.0(request, context)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Endpoint")
    }
}

impl Router {
    pub(crate) fn new(table: RouteTable) -> Self {
        let mut resources = Vec::<Resource>::new();
        for route in table.all() {
            let resource = match resources.iter_mut().find(|it| it.pattern == route.path) {
                Some(resource) => resource,
                None => resources.push_mut(Resource::new(route.path)),
            };
            resource.methods.push((route.method, (route.endpoint)()));
        }
        Self { table, resources }
    }

    pub(crate) fn find(&self, path: &str) -> PathMatch {
        let mut resources = self.resources.iter().enumerate();
        let found = resources.find(|(_, it)| it.matches(path));
        PathMatch {
            pattern: found.map_or(UNMATCHED, |(_, it)| it.pattern),
            resource: found.map(|(index, _)| index),
        }
    }

    /// Returns the endpoint for a method. A GET route also serves HEAD, unless the path has a route for that.
    pub(crate) fn endpoint(
        &self,
        path: PathMatch,
        method: &Method,
    ) -> Result<&Endpoint, HttpError> {
        let Some(resource) = path.resource.and_then(|index| self.resources.get(index)) else {
            let why = "this path does not exist; GET / lists all paths";
            return Err(HttpError::new(ErrorCode::NotFound, why));
        };
        match resource.endpoint(method.as_str()) {
            None if method == Method::HEAD => resource.endpoint("GET"),
            found => found,
        }
        .ok_or_else(|| self.table.not_allowed(method, resource.pattern, None))
    }
}

impl Resource {
    fn new(pattern: &'static str) -> Self {
        Self {
            pattern,
            literals: pattern.split(['{', '}']).step_by(2).collect(),
            methods: Vec::new(),
        }
    }

    /// Returns true if `path` consists of the pattern's literals, with one non-empty segment for each parameter.
    fn matches(&self, path: &str) -> bool {
        let (first, later) = match self.literals.as_slice() {
            [whole] => return path == *whole,
            [first, later @ ..] => (first, later),
            [] => return false,
        };
        let rest = later
            .iter()
            .fold(path.strip_prefix(first), |rest, literal| {
                let rest = rest?;
                let length = rest.bytes().take_while(|byte| *byte != b'/').count();
                rest.get(length..)?
                    .strip_prefix(literal)
                    .filter(|_| length > 0)
            });
        rest == Some("")
    }

    fn endpoint(&self, method: &str) -> Option<&Endpoint> {
        let found = self.methods.iter().find(|(name, _)| *name == method);
        found.map(|(_, endpoint)| endpoint)
    }
}

impl RequestContext {
    /// Returns the percent-decoded segment of `path` at which the route has its parameter number `index`.
    pub(crate) fn parameter<'a>(
        &self,
        path: &'a str,
        index: usize,
    ) -> Result<Cow<'a, str>, HttpError> {
        let segments = self.pattern.split('/').zip(path.split('/'));
        let mut parameters = segments.filter(|(pattern, _)| pattern.starts_with('{'));
        let Some((_, segment)) = parameters.nth(index) else {
            return Err(HttpError::internal("the route lacks a path parameter"));
        };
        let decoded = percent_decode_str(segment).decode_utf8();
        decoded.map_err(|_| HttpError::new(ErrorCode::InvalidPath, "the path is not UTF-8"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::{Route, route};

    #[test]
    fn a_path_matches_the_pattern_of_its_route() {
        const ADMIN: &[Route] = &[route("POST", "/admin/groups/{group}/reset", || {
            endpoint(async || ())
        })];
        let cases = [
            ("/", "/"),
            ("/poll", "/poll"),
            ("/topics", "/topics"),
            ("/topics/x/last", "/topics/{topic}/last"),
            ("/topics/last/last", "/topics/{topic}/last"),
            ("/topics/x/scheduled/é", "/topics/{topic}/scheduled/{id}"),
            ("/admin/groups/g/reset", "/admin/groups/{group}/reset"),
            ("/poll/", UNMATCHED),
            ("/topics/", UNMATCHED),
            ("/topics//last", UNMATCHED),
            ("/topics/x/y/last", UNMATCHED),
            ("/topics/x/lastly", UNMATCHED),
            ("/topics/x/last/more", UNMATCHED),
            ("/topics/x/scheduled/", UNMATCHED),
            ("/topics/x/scheduled/y/", UNMATCHED),
            ("*", UNMATCHED),
            ("", UNMATCHED),
        ];
        let router = Router::new(RouteTable::with_admin(ADMIN));
        for (path, expected) in cases {
            assert_eq!(router.find(path).pattern, expected, "{path}");
        }
    }
}
