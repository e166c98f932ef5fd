//! One client publishes numbers, and another subscribes to them. The subscriber's connection breaks now and then.

use super::{
    application::{Application, pause},
    link::Link,
};
use crate::{oracle::Observed, workload::common::now};
use predis_client::{Client, Event, Topic};
use predis_resp::parse_integer;
use predis_types::{SplitMix64, lock};
use std::time::Duration;

const CHANNEL: &str = "numbers";

/// How long the subscriber keeps listening once the cluster is at rest. A call on the cluster bus outlasts `node-timeout`, and
/// fails within this time.
const LINGER: Duration = Duration::from_secs(8);

pub(super) async fn run(application: Application, publisher: Client, mut rng: SplitMix64) {
    let link = Link::default();
    let client = application.connect(&link, None, &mut rng).await;
    let mut subscriber = loop {
        match client.subscribe([Topic::channel(CHANNEL)]).await {
            Ok(subscriber) => break subscriber,
            Err(_) => pause(&mut rng, 50..100).await,
        }
    };
    let listen = async {
        while let Some(event) = subscriber.next_event().await {
            match event {
                Event::Message(message) => {
                    let number = parse_integer(&message.payload).unwrap_or(-1);
                    application.observe(Observed::MessageReceived { number });
                }
                Event::Gap => application.observe(Observed::GapReported),
                _ => {}
            }
        }
    };
    let publish = async {
        for number in (0..).take_while(|_| !application.should_stop()) {
            if number % 50 == 49 {
                link.interrupt(Duration::from_millis(200));
            }
            pause(&mut rng, 5..50).await;
            let started = now();
            if publisher.publish(CHANNEL, number.to_string()).await.is_ok() {
                application.observe(Observed::MessagePublished { started, number });
            }
        }
        while !lock(&application.oracle).is_settled() {
            pause(&mut rng, 10..20).await;
        }
        tokio::time::sleep(LINGER).await;
    };
    tokio::select! {
        biased;
        () = listen => {}
        () = publish => {}
    }
}
