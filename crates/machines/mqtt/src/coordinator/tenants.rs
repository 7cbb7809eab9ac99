//! Charges sessions to their users' quotas, and ends empty sessions to make room.

use alloc::sync::Arc;

use quota::Quota::Sessions;
use quota::{QuotaHolding, Shortage, Tenant, TenantRegistry};
use sorted::{SortedMap, SortedSet};

use super::copies::size;
use super::{Coordinator, StateRecord};
use crate::{ClientId, SessionHeader, StoredSession};

const SMALL_SESSION_BYTES: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct SessionQuotaUsage {
    pub(super) tenants: Option<Arc<dyn TenantRegistry>>,
    /// The quota that each session uses. Sessions of the default tenant have no entry.
    by_client: SortedMap<ClientId, QuotaHolding>,
    /// The sessions for which [`is_empty`] holds, by user. They may be ended to make room.
    empty: SortedSet<(Option<Arc<str>>, ClientId)>,
}

impl SessionQuotaUsage {
    pub(super) fn tenant_of(&self, header: &SessionHeader) -> Tenant {
        let tenants = self.tenants.as_ref();
        tenants
            .map(|it| it.of(header.user.as_deref()))
            .unwrap_or_default()
    }

    pub(super) fn before_change(&mut self, client: &ClientId, session: Option<&StoredSession>) {
        if let Some(session) = session.filter(|it| is_empty(it)) {
            (self.empty).remove(&(session.header.user.clone(), client.clone()));
        }
    }

    /// Updates the user's quota usage after a session has changed. `growth` is the change in the session's size, as a
    /// wrapping difference.
    pub(super) fn after_change(
        &mut self,
        client: ClientId,
        session: Option<&StoredSession>,
        growth: usize,
    ) {
        let known = self.by_client.remove(&client);
        let Some(session) = session else { return };
        if is_empty(session) {
            (self.empty).insert((session.header.user.clone(), client.clone()));
        }
        let tenant = self.tenant_of(&session.header);
        if tenant.name().is_some() {
            let bytes = known.map_or_else(
                || size(&client, session),
                |it| it.bytes().wrapping_add(growth),
            );
            let mut holding = QuotaHolding::new(tenant, Sessions);
            holding.set(session.header.expiry.is_persistent().into(), bytes);
            self.by_client.insert(client, holding);
        }
    }

    fn empty_of(&self, user: Option<Arc<str>>, except: &str) -> Option<ClientId> {
        let all = self.empty.range((user.clone(), ClientId::from(""))..);
        let mut own = all.take_while(|it| it.0 == user).map(|it| &it.1);
        own.find(|it| ***it != *except).cloned()
    }
}

impl Coordinator {
    /// Like [`Self::admit`], but always admits a small non-persistent session, so that stored sessions cannot lock out
    /// all clients. The connection limit bounds the number of such sessions.
    pub(super) fn admit_session(
        &mut self,
        client: &str,
        header: &SessionHeader,
        count: usize,
        bytes: usize,
    ) -> bool {
        !header.expiry.is_persistent() && bytes <= SMALL_SESSION_BYTES
            || self.admit(client, header, count, bytes)
    }

    /// Returns true if the user in `header` may have `count` more sessions and `bytes` more memory. If it helps to make
    /// room, ends empty sessions other than that of `client`.
    pub(super) fn admit(
        &mut self,
        client: &str,
        header: &SessionHeader,
        count: usize,
        bytes: usize,
    ) -> bool {
        let tenant = self.table.holdings.tenant_of(header);
        while let Err(shortage) = tenant.check(Sessions, count, bytes, self.memory) {
            let holdings = &self.table.holdings;
            let of_largest = || {
                let largest = holdings.tenants.as_ref()?.largest(&|it| it.bytes(Sessions));
                holdings.empty_of(Some(largest.name()?.into()), client)
            };
            let own = || holdings.empty_of(header.user.clone(), client);
            let victim = match shortage {
                Shortage::Quota(..) => own(),
                Shortage::Budget(_) => of_largest()
                    .or_else(|| holdings.empty_of(None, client))
                    .or_else(own),
            };
            let Some(victim) = victim else { return false };
            let before = self.table.bytes();
            self.write(StateRecord::Ended(victim));
            self.memory.release(before - self.table.bytes());
        }
        true
    }
}

/// Returns true if ending the session loses no message.
fn is_empty(session: &StoredSession) -> bool {
    let header = &session.header;
    let progress = &session.progress;
    !header.is_online()
        && header.will.is_none()
        && session.subscriptions.is_empty()
        && progress.outgoing.is_empty()
        && progress.received.is_empty()
        && progress.intents.is_empty()
}
