//! Finding the peer of a link in another namespace.

use futures::StreamExt;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::LinkAttribute;
use rtnetlink::packet_route::nsid::{NsIdAttribute, NsIdMessage};

use super::{Error, Link, Netlink, Result};
use crate::sys::Namespace;

impl Netlink {
    /// The peer of `link` if it is in the namespace `there`, whose socket is `inside`. The index alone is not
    /// enough, as most pod interfaces have the same one.
    ///
    /// # Errors
    /// If the kernel cannot be asked.
    pub async fn other_end(&self, link: &Link, there: &Namespace, inside: &Self) -> Result<Option<Link>> {
        let Some(peer) = link.peer else { return Ok(None) };
        if !self.peer_is_in(link, there).await? {
            return Ok(None);
        }
        let mut links = inside.links().await?.into_iter();
        Ok(links.find(|end| end.index == peer && end.peer == Some(link.index)))
    }

    /// Whether the other end or the lower device of one of this namespace's links is in `there`, another namespace.
    ///
    /// # Errors
    /// If the kernel cannot be asked.
    pub async fn peer_is_in(&self, link: &Link, there: &Namespace) -> Result<bool> {
        let number = self.peer_namespace(link.index).await?;
        Ok(number.is_some() && number == self.number_of(there).await?)
    }

    /// The nsid of the namespace that holds a link's peer; `None` if the peer is local.
    async fn peer_namespace(&self, index: u32) -> Result<Option<i32>> {
        let mut stream = std::pin::pin!(self.handle.link().dump().match_ifindex(index).execute());
        let error = |error| Error::netlink(format!("read link {index}"), error);
        let Some(message) = stream.next().await.transpose().map_err(error)? else { return Ok(None) };
        Ok(message.attributes.iter().find_map(|attribute| match attribute {
            LinkAttribute::LinkNetNsId(number) => Some(*number),
            _ => None,
        }))
    }

    /// The nsid of another namespace, if one is assigned.
    async fn number_of(&self, namespace: &Namespace) -> Result<Option<i32>> {
        let what = "get a namespace ID";
        let descriptor = u32::try_from(namespace.raw_fd())
            .map_err(|_| Error::io(what.to_owned(), std::io::Error::from_raw_os_error(libc::EBADF)))?;
        let mut message = NsIdMessage::default();
        message.attributes = vec![NsIdAttribute::Fd(descriptor)];

        let answer = self.ask(RouteNetlinkMessage::GetNsId(message), 0, what.to_owned()).await?;
        let Some(RouteNetlinkMessage::NewNsId(answer)) = answer else { return Ok(None) };
        Ok(answer.attributes.iter().find_map(|attribute| match attribute {
            NsIdAttribute::Id(number) => Some(*number).filter(|number| *number >= 0),
            _ => None,
        }))
    }
}
