//! `produce` stores each line once, although the response to a stored batch is lost.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;

use crate::support::{run, run_with, serve};

const PRODUCE_KEY: [u8; 2] = [0, 0];

fn frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    Read::take(stream, u32::from_be_bytes(length).into()).read_to_end(&mut frame)?;
    Ok(frame)
}

/// Passes requests on one by one, and closes the connection instead of passing on the first response to a Produce.
fn relay(mut client: TcpStream, broker: &str, has_broken: &AtomicBool) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker)?;
    loop {
        let request = frame(&mut client)?;
        broker.write_all(&request)?;
        let response = frame(&mut broker)?;
        if request[4..].starts_with(&PRODUCE_KEY) && !has_broken.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        client.write_all(&response)?;
    }
}

#[test]
fn a_lost_acknowledgement_repeats_no_record() {
    let data = TempDir::new().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (_broker, started) = serve(data.path(), &["--advertise", &address]);
    let direct = started["kafka"][0]["address"].as_str().unwrap().to_owned();
    let has_broken = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_broken);
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let direct = direct.clone();
            let flag = Arc::clone(&flag);
            std::thread::spawn(move || relay(client, &direct, &flag));
        }
    });
    run(&["topic", "create", "t", "-p", "1", "-b", &address]).expect(0);
    let lines = String::from_iter((0..100).map(|number| format!("{number}\n")));
    run_with(&["produce", "t", "-b", &address], lines.as_bytes()).expect(0);
    assert!(has_broken.load(Ordering::Relaxed));
    let stored = run(&["consume", "t", "--from-beginning", "-e", "-b", &address]).expect(0);
    assert_eq!(stored.text(), lines);
}
