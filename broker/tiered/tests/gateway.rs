//! An S3 endpoint at which something else may answer.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use tiered::{StoreConfig, Tier};
use wire::ids::{Offset, TopicId};

const PAGE: &str = "<html><head><title>Maintenance</title></head><body>Back soon</body></html>";

/// Connects to a server that answers each request line with a status and a body.
fn connect(answer: fn(&str) -> (u16, &'static str)) -> Arc<Tier> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let (status, body) = answer(&head[0]);
            let headers = format!("Connection: close\r\nContent-Length: {}", body.len());
            write!(stream, "HTTP/1.1 {status} Status\r\n{headers}\r\n\r\n{body}").unwrap();
        }
    });
    let options = [("endpoint", endpoint.as_str()), ("access.key.id", "a"), ("secret.access.key", "b")];
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let config = StoreConfig { url: "s3://bucket".to_owned(), options, timeout: Duration::from_secs(3600) };
    Tier::open(&config, "cluster", 8).unwrap()
}

/// Whether each way to ask the store finds it empty; `None` for a failure.
async fn emptiness(tier: &Tier) -> [Option<bool>; 4] {
    let topic = TopicId::random();
    [
        tier.reaches(topic, 0, Offset(0)).await.ok().map(|reaches| !reaches),
        tier.inspect(topic, 0).await.ok().map(|stored| stored.is_none()),
        tier.partitions(topic).await.ok().map(|partitions| partitions.is_empty()),
        tier.topics().await.ok().map(|topics| topics.is_empty()),
    ]
}

#[tokio::test]
async fn a_page_with_status_200_is_a_failure_and_no_empty_store() {
    let gateway = connect(|_| (200, PAGE));
    assert_eq!(emptiness(&gateway).await, [None; 4]);
    assert!(gateway.failure().is_some());

    let store = connect(|request| {
        if request.contains("list-type") { (200, "<ListBucketResult></ListBucketResult>") } else { (404, "") }
    });
    assert_eq!((emptiness(&store).await, store.failure()), ([Some(true); 4], None));
}
