//! An S3 server in memory, behind a link that can be slow or fail.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tiered::{StoreConfig, Tier};
use url::Url;

/// The link carries bodies in pieces of this size.
pub(crate) const PIECE_BYTES: usize = 32 << 10;

/// What the server does with a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Treatment {
    #[default]
    Serve,
    /// It closes the connection.
    Drop,
    /// It serves the request, and closes the connection instead of responding.
    LoseResponse,
    /// It never responds.
    Hang,
}

#[derive(Default)]
pub(crate) struct S3 {
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    /// The keys of the writes that were served, in order.
    pub(crate) written: Mutex<Vec<String>>,
    /// The time that each piece takes. All connections share it.
    pub(crate) piece_time: Mutex<Duration>,
    /// The treatment of the writes whose key contains a text.
    pub(crate) fault: Mutex<(&'static str, Treatment)>,
}

impl S3 {
    pub(crate) fn start(timeout: Duration) -> (Arc<Self>, Arc<Tier>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let store = Arc::new(Self::default());
        let server = Arc::clone(&store);
        std::thread::spawn(move || {
            for stream in listener.incoming().map(Result::unwrap) {
                let server = Arc::clone(&server);
                std::thread::spawn(move || server.serve(&stream));
            }
        });
        let options = [("endpoint", endpoint.as_str()), ("access.key.id", "a"), ("secret.access.key", "b")];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let config = StoreConfig { url: "s3://bucket".to_owned(), options, timeout };
        (store, Tier::open(&config, "cluster", 8).unwrap())
    }

    /// The keys that contain `text`.
    pub(crate) fn keys(&self, text: &str) -> Vec<String> {
        self.objects.lock().keys().filter(|key| key.contains(text)).cloned().collect()
    }

    pub(crate) fn remove(&self, key: &str) {
        self.objects.lock().remove(key);
    }

    fn carry(&self, piece: &[u8]) {
        let piece_time = self.piece_time.lock();
        std::thread::sleep(piece_time.mul_f64(piece.len() as f64 / PIECE_BYTES as f64));
        parking_lot::MutexGuard::unlock_fair(piece_time);
    }

    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        let head =
            Vec::from_iter((&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
        let Some([method, target, _]) =
            head.first().and_then(|line| Vec::from_iter(line.split(' ')).as_array().copied())
        else {
            return Ok(());
        };
        let url = Url::parse(&format!("http://store{target}")).unwrap();
        let key = url.path().trim_start_matches("/bucket").trim_start_matches('/');
        let mut body = vec![0; header("content-length: ").map_or(0, |bytes| bytes.parse().unwrap())];
        for piece in body.chunks_mut(PIECE_BYTES) {
            reader.read_exact(piece)?;
            self.carry(piece);
        }

        let (text, treatment) = *self.fault.lock();
        let treatment = if method == "PUT" && key.contains(text) { treatment } else { Treatment::Serve };
        match treatment {
            Treatment::Drop => return Ok(()),
            Treatment::Hang => return reader.read_to_end(&mut body).map(drop),
            Treatment::Serve | Treatment::LoseResponse => {}
        }
        let (status, headers, content) = match method {
            "PUT" => self.put(key, body),
            "POST" => self.delete(str::from_utf8(&body).unwrap()),
            _ if key.is_empty() => self.list(&url),
            _ => self.get(key, header("range: bytes=")),
        };
        if treatment == Treatment::LoseResponse {
            return Ok(());
        }
        let common = "Connection: close\r\nETag: \"e\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT";
        write!(
            stream,
            "HTTP/1.1 {status} Status\r\n{headers}{common}\r\nContent-Length: {}\r\n\r\n",
            content.len()
        )?;
        content.chunks(PIECE_BYTES).try_for_each(|piece| {
            self.carry(piece);
            stream.write_all(piece)
        })
    }

    fn put(&self, key: &str, body: Vec<u8>) -> Response {
        self.objects.lock().insert(key.to_owned(), body);
        self.written.lock().push(key.to_owned());
        (200, String::new(), Vec::new())
    }

    fn get(&self, key: &str, range: Option<&str>) -> Response {
        let Some(object) = self.objects.lock().get(key).cloned() else {
            return (404, String::new(), Vec::new());
        };
        let Some((first, last)) = range.and_then(|range| range.split_once('-')) else {
            return (200, String::new(), object);
        };
        let content = object[first.parse::<usize>().unwrap()..=last.parse().unwrap()].to_vec();
        (206, format!("Content-Range: bytes {first}-{last}/{}\r\n", object.len()), content)
    }

    fn list(&self, url: &Url) -> Response {
        let query = BTreeMap::from_iter(url.query_pairs().into_owned());
        let mut page = String::new();
        for (key, object) in &*self.objects.lock() {
            if key.starts_with(&query["prefix"]) && Some(key) > query.get("start-after") {
                let details =
                    format!("<Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified>", object.len());
                page += &format!("<Contents><Key>{key}</Key>{details}</Contents>");
            }
        }
        (200, String::new(), format!("<ListBucketResult>{page}</ListBucketResult>").into())
    }

    fn delete(&self, request: &str) -> Response {
        let mut deleted = String::new();
        for (key, _) in request.split("<Key>").filter_map(|rest| rest.split_once("</Key>")) {
            self.remove(key);
            deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        (200, String::new(), format!("<DeleteResult>{deleted}</DeleteResult>").into())
    }
}

/// A status, headers and a body.
type Response = (u16, String, Vec<u8>);
