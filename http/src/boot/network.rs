//! The sockets by which machines get an address and a loader, before they speak HTTP: DHCP on one
//! interface, TFTP at one address. They are opened before anything is served, so that a port that
//! is taken is told at once.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket as StdSocket},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use kraken_provision::net::{dhcp::SERVER_PORT, tftp};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;

use super::{
    Boot,
    dhcp::{Dhcp, Service},
    router,
};

/// Where proxies of DHCP are asked (PXE 2.1, 2.2.5).
const PROXY_PORT: u16 = 4011;
const TFTP_PORT: u16 = 69;
/// The longest packet of DHCP that fits a frame of Ethernet.
const PACKET_BYTES_MAX: usize = 1_500;
/// How long to wait after a failure to receive.
pub(super) const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// What machines are given before they speak HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Network {
    /// Where machines are served by HTTP; loaders are served at the same address.
    pub listen: SocketAddr,
    /// The folder of loaders; absent: there are none.
    pub files: Option<PathBuf>,
    /// The interface on which DHCP is answered, and how; absent: it is not.
    pub dhcp: Option<(String, Dhcp)>,
}

/// A port could not be had.
#[derive(Debug, thiserror::Error)]
#[error("cannot serve {what}")]
pub struct NetworkError {
    /// What was to be served, and where.
    pub what: String,
    /// What the system said.
    #[source]
    pub source: io::Error,
}

/// The open sockets.
#[derive(Debug)]
pub struct Sockets {
    tftp: Option<(StdSocket, IpAddr)>,
    dhcp: Option<Dhcps>,
}

/// Those of DHCP. What is sent to all comes by one socket, what is sent to this address by another,
/// which also sends: its packets bear that address, of whatever else the interface has.
#[derive(Debug)]
struct Dhcps {
    service: Service,
    to_all: StdSocket,
    to_us: StdSocket,
    as_proxy: Option<StdSocket>,
    /// Absent where the system has no IPv6.
    routers: Option<StdSocket>,
}

impl Network {
    /// Opens all ports.
    pub fn open(&self) -> Result<Sockets, NetworkError> {
        let ip = self.listen.ip();
        let tftp = self.files.as_ref().map(|_| {
            let opened = open(SocketAddr::new(ip, TFTP_PORT), None);
            let opened = opened.map_err(|source| NetworkError {
                what: format!("TFTP at {ip}:{TFTP_PORT}"),
                source,
            });
            opened.map(|socket| (socket, ip))
        });
        let dhcp = self.dhcp.as_ref().map(|(interface, dhcp)| {
            let opened = Dhcps::open(interface, *dhcp, self.listen);
            opened.map_err(|source| NetworkError { what: format!("DHCP on {interface}"), source })
        });
        Ok(Sockets { tftp: tftp.transpose()?, dhcp: dhcp.transpose()? })
    }
}

impl Dhcps {
    fn open(interface: &str, dhcp: Dhcp, listen: SocketAddr) -> io::Result<Self> {
        let SocketAddr::V4(address) = listen else {
            return Err(io::Error::other(format!("{listen} is not an IPv4 address")));
        };
        let on = |ip: Ipv4Addr, port| open((ip, port).into(), Some(interface));
        let is_proxy = dhcp == Dhcp::Proxy;
        Ok(Self {
            to_all: on(Ipv4Addr::UNSPECIFIED, SERVER_PORT)?,
            to_us: on(*address.ip(), SERVER_PORT)?,
            as_proxy: is_proxy.then(|| on(*address.ip(), PROXY_PORT)).transpose()?,
            routers: router::open(interface).map_or_else(
                |error| {
                    tracing::info!(%error, "machines load their script 16 s later");
                    None
                },
                Some,
            ),
            service: Service::new(interface.to_owned(), dhcp, address),
        })
    }
}

/// A socket for one address, and for one interface where that is said.
fn open(address: SocketAddr, interface: Option<&str>) -> io::Result<StdSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    if let Some(interface) = interface {
        // Other interfaces, and other addresses of this one, may have servers of their own.
        socket.set_reuse_address(true)?;
        socket.set_broadcast(true)?;
        socket.bind_device(Some(interface.as_bytes()))?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket.into())
}

impl Sockets {
    /// Answers until it is dropped.
    pub(super) async fn serve(self, boot: Arc<Boot>) {
        let tftp = async {
            if let Some((socket, ip)) = self.tftp
                && let Some(socket) = listening(socket)
            {
                tftp::serve(&socket, ip, &boot.loaders).await;
            }
        };
        let dhcp = async {
            if let Some(dhcp) = self.dhcp {
                dhcp.serve(&boot).await;
            }
        };
        tokio::join!(tftp, dhcp);
    }
}

fn listening(socket: StdSocket) -> Option<UdpSocket> {
    let listening = UdpSocket::from_std(socket);
    listening.inspect_err(|error| tracing::error!(%error, "a socket cannot be used")).ok()
}

impl Dhcps {
    async fn serve(self, boot: &Boot) {
        let Self { service, to_all, to_us, as_proxy, routers } = self;
        let (Some(to_all), Some(to_us)) = (listening(to_all), listening(to_us)) else { return };
        let as_proxy = as_proxy.and_then(listening);
        let ports = [(&to_all, &to_us, false), (&to_us, &to_us, false)];
        let ports = ports.into_iter().chain(as_proxy.as_ref().map(|proxy| (proxy, proxy, true)));
        let service = &service;
        let answering = join_all(ports.map(|(hears, says, is_proxy)| async move {
            let mut packet = [0; PACKET_BYTES_MAX];
            loop {
                let (length, from) = match hears.recv_from(&mut packet).await {
                    Ok((length, SocketAddr::V4(from))) => (length, from),
                    Ok(_) => continue,
                    Err(error) => {
                        tracing::warn!(%error, "DHCP cannot receive");
                        tokio::time::sleep(AGAIN_AFTER).await;
                        continue;
                    }
                };
                let packet = packet.get(..length).unwrap_or_default();
                let from = is_proxy.then_some(from);
                if let Some((reply, to)) = service.answer(boot, packet, from).await
                    && let Err(error) = says.send_to(&reply, to).await
                {
                    tracing::warn!(%error, %to, "DHCP cannot send");
                }
            }
        }));
        let advertising = async {
            if let Some(routers) = routers.and_then(listening) {
                router::serve(&routers, boot).await;
            }
        };
        tokio::join!(answering, advertising);
    }
}
