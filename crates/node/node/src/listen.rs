//! Addresses to listen on: an IP address or a host name, and a port.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use serde::Deserialize;
use sorted::Order as _;
use tokio::net::{TcpListener, TcpSocket};

use crate::PeerAddress;
use crate::error::{Result, StartError};

/// The listen backlog. It is large because a fleet of devices may reconnect at the same time. The kernel may lower it.
const BACKLOG: u32 = 4096;
/// The maximum number of attempts to find a port that is free on all addresses of a host name.
const FREE_PORT_ATTEMPTS: usize = 32;

/// The value of `--http`, `--peer-address` and `--listen`. Port 0 chooses a free port.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum ListenAddress {
    Ip(SocketAddr),
    /// A host name in lower case, which is resolved once, and a port.
    Name(String, u16),
}

#[derive(Debug)]
pub enum ListenError {
    Resolve(io::Error),
    InUse,
    PrivilegedPort,
    /// No interface of this machine has the address.
    NotLocal,
    /// Any other failure, such as an IPv6 scope whose interface is not up yet.
    Bind(io::Error),
}

/// TCP sockets that are bound to one port on all local addresses of a [`ListenAddress`], and do not listen yet.
#[derive(Debug)]
pub struct BoundPort {
    option: &'static str,
    configured: ListenAddress,
    sockets: Vec<TcpSocket>,
    pub local: SocketAddr,
}

impl ListenAddress {
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Ip(_) => None,
            Self::Name(name, _) => Some(name),
        }
    }

    /// Returns the URL at which a program on this machine reaches the listener.
    pub fn local_url(&self, has_tls: bool) -> String {
        match (self, has_tls) {
            (Self::Ip(address), _) => local_url(*address, has_tls),
            (Self::Name(..), true) => format!("https://{self}"),
            (Self::Name(..), false) => format!("http://{self}"),
        }
    }

    pub fn with_port(&self, port: u16) -> Self {
        let mut changed = self.clone();
        match &mut changed {
            Self::Ip(address) => address.set_port(port),
            Self::Name(_, old) => *old = port,
        }
        changed
    }

    pub const fn port(&self) -> u16 {
        match self {
            Self::Ip(address) => address.port(),
            Self::Name(_, port) => *port,
        }
    }

    pub const fn is_unspecified(&self) -> bool {
        matches!(self, Self::Ip(address) if address.ip().is_unspecified())
    }

    /// Resolves the host to at least one address, IPv4 first. `option` names the setting in messages.
    pub async fn resolve(&self, option: &'static str) -> Result<Vec<SocketAddr>> {
        let name = match self {
            Self::Ip(address) => return Ok(vec![*address]),
            Self::Name(name, _) => name,
        };
        let found = peer::names::look_up(&self.to_string()).await;
        let mut found = found.map_err(|error| self.error(option, ListenError::Resolve(error)))?;
        // /etc/hosts may list an address twice.
        found.order();
        found.dedup();
        if name != "localhost" && found.iter().all(|address| address.ip().is_loopback()) {
            tracing::warn!(
                "--{option} {self}: {name} resolves only to loopback here (see /etc/hosts), so other machines cannot connect"
            );
        }
        Ok(found)
    }

    pub fn bind_error(&self, option: &'static str, error: io::Error) -> StartError {
        self.error(option, error.into())
    }

    fn error(&self, option: &'static str, cause: ListenError) -> StartError {
        StartError::Listen {
            option,
            address: self.clone(),
            cause,
        }
    }
}

impl From<io::Error> for ListenError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::AddrInUse => Self::InUse,
            ErrorKind::PermissionDenied => Self::PrivilegedPort,
            _ if is_not_local(&error) => Self::NotLocal,
            _ => Self::Bind(error),
        }
    }
}

impl ListenError {
    pub(crate) fn describe(&self, option: &str, address: &ListenAddress) -> String {
        let why = self.reason(address);
        let advertise = match (self, option) {
            (Self::InUse, _) => {
                let other = address.with_port(address.port().checked_add(10).unwrap_or(0));
                // Suggest `--port` for the client port, because it also gives a second node its own data directory.
                return match option {
                    "http" => format!("--http {why}, as in --port {}", other.port()),
                    _ => format!("{why}, as in --{option} {other}"),
                };
            }
            (Self::NotLocal, "http") => ", and a public address belongs in --advertise-http",
            (Self::NotLocal, "peer-address") => ", and a public address belongs in --advertise",
            _ => "",
        };
        format!("--{option} {address}: {why}{advertise}")
    }

    pub(crate) fn reason(&self, address: &ListenAddress) -> String {
        let port = address.port();
        let (host, any) = match address {
            ListenAddress::Ip(it) => (it.ip().to_string(), wildcard(*it)),
            ListenAddress::Name(name, _) => (name.clone(), (Ipv4Addr::UNSPECIFIED, port).into()),
        };
        match self {
            Self::InUse => {
                format!("{address} is in use: stop what listens there, or choose another port")
            }
            Self::Resolve(error) => format!("cannot resolve the host name {host}: {error}"),
            Self::PrivilegedPort => {
                format!("this user may not listen on port {port}; choose one from 1024 on")
            }
            Self::NotLocal => {
                format!("{host} is no address of this machine; {any} means all that it has")
            }
            Self::Bind(error) => error.to_string(),
        }
    }
}

/// Returns the same port on all interfaces of the same address family.
pub(crate) fn wildcard(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, address.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, address.port()).into(),
    }
}

impl FromStr for ListenAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let address = text.parse().ok().map(Self::Ip).or_else(|| parse_name(text));
        address.ok_or_else(|| {
            "write HOST:PORT, as in localhost:7070, 127.0.0.1:7070 or [::1]:7070; the host 0.0.0.0 means every address"
                .to_owned()
        })
    }
}

impl TryFrom<String> for ListenAddress {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(f),
            Self::Name(name, port) => write!(f, "{name}:{port}"),
        }
    }
}

pub fn local_url(address: SocketAddr, has_tls: bool) -> String {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    let scheme = if has_tls { "https" } else { "http" };
    format!("{scheme}://{}", SocketAddr::new(ip, address.port()))
}

fn parse_name(text: &str) -> Option<ListenAddress> {
    let (name, port) = text.split_once(':')?;
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let port = port.parse().ok().filter(|_| is_number(port))?;
    // Reject numeric names: the resolver would read "0" as 0.0.0.0, and "10.1" as 10.0.0.1.
    let last_label = name.trim_end_matches('.').rsplit('.').next()?;
    let is_name = PeerAddress::new(name, port).is_some() && !is_number(last_label);
    is_name.then(|| ListenAddress::Name(name.to_ascii_lowercase(), port))
}

impl BoundPort {
    /// Binds every local address of the host: some clients try only one address of `localhost`.
    pub async fn bind(option: &'static str, configured: &ListenAddress) -> Result<Self> {
        Self::bind_resolved(option, configured, &configured.resolve(option).await?)
    }

    pub(crate) fn bind_resolved(
        option: &'static str,
        configured: &ListenAddress,
        addresses: &[SocketAddr],
    ) -> Result<Self> {
        let is_taken = |error: &io::Error| error.kind() == ErrorKind::AddrInUse;
        let mut bound = bind_all(addresses);
        for _ in 1..FREE_PORT_ATTEMPTS {
            if configured.port() == 0 && bound.as_ref().is_err_and(is_taken) {
                bound = bind_all(addresses);
            }
        }
        let (local, sockets) = bound.map_err(|error| configured.bind_error(option, error))?;
        Ok(Self {
            option,
            configured: configured.with_port(local.port()),
            sockets,
            local,
        })
    }

    /// Starts to listen. Fails when another process has bound the same address and listened first.
    pub fn listen(self) -> Result<Vec<TcpListener>> {
        let listeners = self.sockets.into_iter().map(|it| it.listen(BACKLOG));
        let listeners = listeners.collect::<io::Result<_>>();
        listeners.map_err(|error| self.configured.bind_error(self.option, error))
    }
}

/// Binds all local addresses among `addresses` to one port. Returns the first bound address and the sockets.
fn bind_all(addresses: &[SocketAddr]) -> io::Result<(SocketAddr, Vec<TcpSocket>)> {
    let mut first = None::<SocketAddr>;
    let mut sockets = Vec::new();
    for mut address in addresses.iter().copied() {
        address.set_port(first.unwrap_or(address).port());
        match bind(address) {
            Ok(socket) => {
                first.get_or_insert(socket.local_addr()?);
                sockets.push(socket);
            }
            Err(error) if is_not_local(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok((first.ok_or(ErrorKind::AddrNotAvailable)?, sockets))
}

fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Lets a node restart while connections of its previous process are in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Checks whether an error means that the address belongs to another machine, or that IPv6 is disabled.
pub(crate) fn is_not_local(error: &io::Error) -> bool {
    error.kind() == ErrorKind::AddrNotAvailable
        || error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[test]
    fn a_host_and_a_port_are_required() {
        let cases = [
            ("127.0.0.1:0", Some("127.0.0.1:0")),
            ("[::1]:80", Some("[::1]:80")),
            ("[fe80::1%2]:80", Some("[fe80::1%2]:80")),
            ("LocalHost:0", Some("localhost:0")),
            ("3-a.example.:7070", Some("3-a.example.:7070")),
            ("localhost", None),
            ("localhost:", None),
            ("localhost:+1", None),
            ("localhost:65536", None),
            (":7070", None),
            ("0:7070", None),
            ("10.0.0.256:7070", None),
            ("::1:7070", None),
            ("http://localhost:7070", None),
            ("user@localhost:7070", None),
        ];
        for (text, expected) in cases {
            let parsed = text.parse::<ListenAddress>().ok();
            let shown = parsed.map(|address| address.to_string());
            assert_eq!(shown.as_deref(), expected, "{text}");
        }
    }

    #[tokio::test]
    async fn all_local_addresses_share_one_port() {
        let addresses = ["203.0.113.1:0", "127.0.0.1:0", "[::1]:0"].map(|it| it.parse().unwrap());
        let (first, sockets) = bind_all(&addresses).unwrap();
        assert_eq!(first.ip(), Ipv4Addr::LOCALHOST);
        assert_eq!(sockets.len(), 1 + usize::from(bind(addresses[2]).is_ok()));
        for socket in sockets {
            assert_eq!(socket.local_addr().unwrap().port(), first.port());
        }
        assert!(is_not_local(&bind_all(&addresses[..1]).unwrap_err()));
    }

    #[tokio::test]
    async fn a_bound_port_refuses_connections_until_it_listens() {
        let any_port = "127.0.0.1:0".parse().unwrap();
        let first = BoundPort::bind("http", &any_port).await.unwrap();
        let local = first.local;
        let same = ListenAddress::Ip(first.local);
        let early = TcpStream::connect(local).await;
        assert_eq!(early.unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let second = BoundPort::bind("http", &same).await.unwrap();
        let _listeners = first.listen().unwrap();
        TcpStream::connect(local).await.unwrap();
        let is_in_use = |error| {
            matches!(
                error,
                StartError::Listen {
                    cause: ListenError::InUse,
                    ..
                }
            )
        };
        assert!(is_in_use(second.listen().unwrap_err()));
        let late = BoundPort::bind("http", &same).await;
        assert!(is_in_use(late.unwrap_err()));
    }

    #[test]
    fn a_listener_on_all_addresses_is_reached_over_loopback() {
        let cases = [
            ("127.0.0.1:7070", "http://127.0.0.1:7070"),
            ("0.0.0.0:80", "http://127.0.0.1:80"),
            ("[::]:7070", "http://[::1]:7070"),
            ("192.0.2.1:7070", "http://192.0.2.1:7070"),
        ];
        for (address, url) in cases {
            assert_eq!(local_url(address.parse().unwrap(), false), url);
        }
    }
}
