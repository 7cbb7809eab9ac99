//! Operations on consumer groups.

use std::sync::Arc;

use broker_api::error::{AccessDenied, GroupError};
use broker_api::{
    Assignment, CursorCommit, GroupDescription, GroupJoinRequest, GroupPollRequest,
    GroupPollResponse, GroupReset, MemberOptions,
};
use broker_groups::RequestOrder;
use broker_groups::message::GroupRequest;

use super::Operation::{Alter, Delete, Describe, Read};
use super::Resource::{Group, Topic};
use super::{Call, Client, call};
use crate::services::Services;

type GroupCall<'a, T> = Call<'a, T, GroupError>;

impl Client {
    pub fn group_subscribe(&self, subscribe: GroupJoinRequest) -> GroupCall<'_, Assignment> {
        let granted = self.authorize_member(&subscribe.group, &subscribe.topics);
        let request = GroupRequest::Subscribe(subscribe);
        call_in_order(granted, |services, order| async move {
            let joined = services.groups.call_in_order(request, order);
            Ok(self.visible_assignment(self.as_tenant(joined).await?.assigned()?))
        })
    }

    pub fn group_unsubscribe(&self, group: &str, consumer: &str) -> GroupCall<'_, ()> {
        let granted = self.authorize(Read, Group(group));
        let group = group.to_owned();
        let consumer = consumer.to_owned();
        call(granted, |services| {
            services.groups.leave_for_client(group, consumer)
        })
    }

    /// Reads as a member of a group. `options` may also be just the value of [`MemberOptions::after`].
    pub fn group_poll(
        &self,
        poll: GroupPollRequest,
        options: impl Into<MemberOptions>,
    ) -> GroupCall<'_, GroupPollResponse> {
        self.poll_as_member(poll, options.into())
    }

    /// Implements [`Self::group_poll`] without a type parameter, so that each door does not compile its own copy of the
    /// group code.
    fn poll_as_member(
        &self,
        mut poll: GroupPollRequest,
        options: MemberOptions,
    ) -> GroupCall<'_, GroupPollResponse> {
        poll.wait = self.caller().limit(poll.wait);
        let topic = poll.topic.clone();
        let group = poll.group.clone();
        let granted = move || self.authorize_member(&group, [&topic]);
        let address = self.caller().address;
        let read = call_in_order(granted(), |services, order| async move {
            // The cursor to commit may belong to a different topic than the one being polled.
            if let Some(done) = &poll.done {
                Box::pin(self.check_cursor(done)).await?;
            }
            let polled = services
                .groups
                .poll_for_client(address, poll, options, order);
            let mut polled = self.as_tenant(polled).await?;
            polled.assignment = self.visible_assignment(polled.assignment);
            Ok(polled)
        });
        Box::pin(self.while_allowed(read, move || granted().map(drop)))
    }

    /// Commits a group's offsets durably.
    pub fn commit(&self, commit: CursorCommit) -> GroupCall<'_, ()> {
        let granted = self.authorize(Read, Group(&commit.group));
        call(granted, |services| async move {
            self.check_cursor(&commit.cursor).await?;
            self.as_tenant(services.groups.commit_for_client(commit))
                .await
        })
    }

    pub fn group(&self, name: &str) -> GroupCall<'_, GroupDescription> {
        let granted = self.authorize(Describe, Group(name));
        let request = GroupRequest::Describe { group: name.into() };
        call(granted, |services| async {
            Ok(self.visible_group(services.groups.describe_in_full(request).await?))
        })
    }

    /// Resets an empty group's offsets in one topic.
    #[inline]
    pub fn reset_group_with(&self, reset: GroupReset) -> GroupCall<'_, GroupDescription> {
        let entry = self.audit(
            "reset a group",
            format_args!("{}, topic {}", reset.group, reset.topic),
        );
        let visible = self.check(Describe, Topic(&reset.topic));
        let name = reset.group.clone();
        let request = GroupRequest::ResetWith(Box::new(reset));
        entry.around(call(visible, |()| async move {
            let services = self.authorize_confirmed(Alter, Group(&name)).await?;
            Ok(self.visible_group(
                self.as_tenant(services.groups.describe_in_full(request))
                    .await?,
            ))
        }))
    }

    #[inline]
    pub fn delete_group(&self, name: &str) -> GroupCall<'_, ()> {
        let entry = self.audit("deleted a group", name);
        let group = name.to_owned();
        entry.around(Box::pin(async move {
            let services = self.authorize_confirmed(Delete, Group(&group)).await?;
            let request = GroupRequest::Delete { group };
            services.groups.call_group(request).await?.done()
        }))
    }
}

/// Like [`call`], for a request that may join a group. Numbers it at once, so that a later leave overrules it.
pub(super) fn call_in_order<'a, T, F>(
    granted: Result<&'a Arc<Services>, AccessDenied>,
    run: impl FnOnce(&'a Arc<Services>, RequestOrder) -> F,
) -> GroupCall<'a, T>
where
    F: Future<Output = Result<T, GroupError>> + Send + 'a,
{
    call(granted, |services| {
        run(services, services.groups.next_order())
    })
}
