//! Against the buffered connections of rustls, over sockets in memory.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{
        RootCertStore, SupportedProtocolVersion,
        pki_types::PrivatePkcs8KeyDer,
        version::{TLS12, TLS13},
    },
    server::TlsStream,
};

use super::*;
use crate::config::PROVIDER;

const RECORD_BYTES: usize = 16 << 10;

type Ends = (io::Result<Unbuffered<DuplexStream>>, io::Result<TlsStream<DuplexStream>>);

/// Of a client, and of the server `api`. Their records have at most `record` bytes.
fn configs(
    version: &'static SupportedProtocolVersion,
    record: usize,
) -> (Arc<ClientConfig>, Arc<ServerConfig>) {
    let made = rcgen::generate_simple_self_signed(["api".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let server = ServerConfig::builder_with_provider(PROVIDER.clone());
    let server = server.with_protocol_versions(&[version]).unwrap().with_no_client_auth();
    let mut server = server.with_single_cert(vec![made.cert.into()], key.into()).unwrap();
    let client = ClientConfig::builder_with_provider(PROVIDER.clone());
    let client = client.with_safe_default_protocol_versions().unwrap();
    let mut client = client.with_root_certificates(roots).with_no_client_auth();
    (client.max_fragment_size, server.max_fragment_size) = (Some(record), Some(record));
    (client.into(), server.into())
}

/// Narrow, so that records arrive in parts; wide enough for tickets that nobody reads yet.
fn sockets() -> (DuplexStream, DuplexStream) {
    duplex(1_500)
}

/// Our client, which expects `name`, and the usual server.
async fn ends(name: &str, version: &'static SupportedProtocolVersion, record: usize) -> Ends {
    let ((client, server), (near, far)) = (configs(version, record), sockets());
    let name = ServerName::try_from(name.to_owned()).unwrap();
    tokio::join!(Unbuffered::connect(near, client, name), TlsAcceptor::from(server).accept(far))
}

async fn pass(
    from: &mut (impl AsyncWrite + Unpin),
    to: &mut (impl AsyncRead + Unpin),
    size: usize,
) {
    let sent: Vec<u8> = (0..=250).cycle().take(size).collect();
    let mut read = vec![0; size];
    let send = async {
        from.write_all(&sent).await?;
        from.flush().await
    };
    tokio::try_join!(send, to.read_exact(&mut read)).unwrap();
    assert!(read == sent, "{size} bytes differ");
}

#[tokio::test]
async fn bytes_pass_both_ways_and_leave_no_buffer_behind() {
    for (version, record) in
        [(&TLS13, RECORD_BYTES), (&TLS13, 64), (&TLS12, RECORD_BYTES), (&TLS12, 64)]
    {
        let (client, server) = ends("api", version, record).await;
        let (mut client, mut server) = (client.unwrap(), server.unwrap());
        for size in [1, RECORD_BYTES, RECORD_BYTES + 1, 3 * RECEIVED_BYTES_MAX] {
            pass(&mut client, &mut server, size).await;
            if version == &TLS13 {
                server.get_mut().1.refresh_traffic_keys().unwrap();
            }
            pass(&mut server, &mut client, size).await;
        }
        let held = client.received.capacity() + client.unread.capacity() + client.unsent.capacity();
        assert_eq!(held, 0);
    }
}

#[tokio::test]
async fn a_server_of_another_name_is_rejected_and_told_why() {
    let (client, server) = ends("other", &TLS13, RECORD_BYTES).await;
    let (ours, theirs) = (client.err().unwrap().to_string(), server.unwrap_err().to_string());
    assert!(ours.contains("not valid for name \"other\""), "{ours}");
    assert!(theirs.contains("BadCertificate"), "{theirs}");
}

#[tokio::test]
async fn only_an_end_that_was_announced_is_one() {
    for is_announced in [true, false] {
        let (client, server) = ends("api", &TLS13, RECORD_BYTES).await;
        let (mut client, mut server, mut read) = (client.unwrap(), server.unwrap(), Vec::new());
        server.write_all(b"last").await.unwrap();
        if is_announced { server.shutdown().await } else { server.flush().await }.unwrap();
        drop(server);
        let end = client.read_to_end(&mut read).await;
        assert_eq!((&read[..], end.is_ok()), (&b"last"[..], is_announced));
    }
}

#[tokio::test]
async fn nothing_is_read_or_written_after_a_forged_record() {
    let (client, server) = ends("api", &TLS13, RECORD_BYTES).await;
    let (mut client, mut server) = (client.unwrap(), server.unwrap());
    let forged = [&[23, 3, 3, 0, 32][..], &[0; 32]].concat();
    server.get_mut().0.write_all(&forged).await.unwrap();
    server.write_all(b"after").await.unwrap();
    for _ in 0..2 {
        assert_eq!(client.read_u8().await.unwrap_err().kind(), ErrorKind::InvalidData);
    }
    assert!(client.write_all(b"more").await.is_err());
}

#[tokio::test]
async fn a_server_goes_on_from_what_was_received_and_announces_its_end() {
    let ((client, server), (near, mut far)) = (configs(&TLS13, 64), sockets());
    let accept = async {
        let mut received = vec![0; 100];
        far.read_exact(&mut received).await?;
        Unbuffered::accept(far, server, received).await
    };
    let connect = TlsConnector::from(client).connect("api".try_into().unwrap(), near);
    let (mut client, mut server) = tokio::try_join!(connect, accept).unwrap();
    pass(&mut client, &mut server, 3 * RECORD_BYTES).await;
    pass(&mut server, &mut client, 3 * RECORD_BYTES).await;
    server.shutdown().await.unwrap();
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_writer_that_waits_is_woken_although_a_reader_was_at_work() {
    let (client, server) = ends("api", &TLS13, RECORD_BYTES).await;
    let ((mut reader, mut writer), mut server) =
        (tokio::io::split(client.unwrap()), server.unwrap());
    let writes = tokio::spawn(async move {
        writer.write_all(&[7; RECORD_BYTES]).await?;
        writer.shutdown().await
    });
    tokio::task::yield_now().await;
    let reads = tokio::spawn(async move { reader.read_u8().await });
    server.write_all(&[1]).await.unwrap();
    assert_eq!(reads.await.unwrap().unwrap(), 1);
    let mut read = Vec::new();
    let all =
        tokio::time::timeout(std::time::Duration::from_mins(1), server.read_to_end(&mut read));
    assert_eq!(all.await.unwrap().unwrap(), RECORD_BYTES);
    writes.await.unwrap().unwrap();
}
