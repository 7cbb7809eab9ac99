//! Reading a topic without a consumer: page by page.

use model::TopicName;

use crate::error::topic_name;
use crate::{BrowsePage, Client, Error, Request};

/// The options of [`Client::browse`]. The default selects the newest 50 messages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrowseOptions {
    /// True to read forwards, oldest first.
    pub oldest_first: bool,
    /// The start of the first page: `earliest`, `latest`, an offset, an age, a date, a time or `@milliseconds`.
    pub from: Option<String>,
    /// The `next` field of the previous page. It takes precedence over `from`.
    pub cursor: Option<String>,
    /// The partitions to read. Empty means all.
    pub partitions: Vec<u32>,
    /// The text to find, ignoring case.
    pub search: Option<String>,
    /// The parts to search: `key`, `headers` or `message`. Empty means all. With `exact-key`, or the path of a JSON field
    /// such as `.customer.id`, that must equal the text.
    pub search_in: Vec<String>,
    /// The maximum number of messages on the page, up to 1,000.
    pub max: Option<usize>,
}

impl Client {
    /// Returns one page of a topic's messages. With a search, a page may be empty even though its `next` points to
    /// further pages.
    pub async fn browse(
        &self,
        topic: &str,
        options: &BrowseOptions,
    ) -> Result<BrowsePage<'static>, Error> {
        Ok(self.call(&options.request(&topic_name(topic)?)).await?)
    }
}

impl BrowseOptions {
    /// Builds the request for one page, for use with [`Client::call`].
    pub fn request(&self, topic: &TopicName) -> Request {
        let path = ["topics", topic.as_str(), "browse"];
        let list = |items: &[String]| (!items.is_empty()).then(|| items.join(","));
        let partitions: Vec<_> = self.partitions.iter().map(u32::to_string).collect();
        let from = self.from.as_ref().filter(|_| self.cursor.is_none());
        Request::get(&path)
            .or_post(&path)
            .query_opt("order", self.oldest_first.then_some("oldest"))
            .query_opt("from", from)
            .query_opt("cursor", self.cursor.as_ref())
            .query_opt("partition", list(&partitions))
            .query_opt("search", self.search.as_ref())
            .query_opt("search_in", list(&self.search_in))
            .query_opt("max", self.max)
    }
}
