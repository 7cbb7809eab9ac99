use hark_client::{Client, Error, Message, Start};

async fn hello(servers: &str) -> Result<(), Error> {
    let client = Client::connect(servers).await?;
    let producer = client.producer("greetings").connect().await?;
    let receipt = producer.send(Message::new("hello").key("ann")).await?;
    println!("offset {} is on {} disks", receipt.offset, receipt.copies);

    let mut consumer = client.consumer("greetings").start(Start::Earliest).subscribe().await?;
    assert_eq!(consumer.recv().await?.text(), Some("hello"));
    Ok(())
}
