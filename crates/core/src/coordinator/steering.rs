//! Fetch and ListOffsets, as far as they show what an application does to its position.

use super::Coordinator;
use crate::elastic::steering::{OffsetLookup, PartitionRequest, Screened, Screening, Steering};
use crate::group::elastic::{ClientFacts, recognise};
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Caller, Effects, Topics};
use crate::ids::Now;

impl Coordinator {
    /// Notes one partition of a Fetch, each time before it is read, and carries out a seek that it shows. Locate
    /// the offset afterwards: the cursor may have changed.
    pub fn screen_fetch(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: PartitionRequest,
    ) -> (Screening, Effects) {
        let (topic, partition) = request.key;
        let log = (
            topics.log_start(topic, partition),
            topics.log_end(topic, partition),
        );
        let mut step = Step::new(now, topics);
        // After a seek is carried out the request is either in its slice, or has none.
        for _ in 0..2 {
            let (model, elastic) = self.inner.parts_mut();
            let parts = (&elastic.clients, &elastic.ownership);
            match elastic.steering.screen(model, parts, caller, request, log) {
                Screened::Serve => return (Screening::Serve, step.effects),
                Screened::Redirect(at) => return (Screening::Redirect(at), step.effects),
                Screened::Bystander(bystander) => {
                    self.inner
                        .with_hooks(&mut step, &bystander.group, |elastic, group| {
                            Steering::keep_unread(group, &mut elastic.ownership, &bystander);
                        });
                }
                Screened::Withhold => break,
                Screened::Steer(steer) => self.change(&mut step, &steer.group(), |elastic, group| {
                    Steering::follow(group, &mut elastic.ownership, &steer)
                }),
            }
        }
        let facts = ClientFacts {
            software: caller.software.clone(),
            ..ClientFacts::default()
        };
        let shows_end = recognise(&facts, &caller.client_id, Some(&[]))
            .habits()
            .needs_end_when_empty;
        (Screening::Withhold { shows_end }, step.effects)
    }

    /// Notes what a ListOffsets has asked for.
    pub fn offset_listed(&mut self, caller: &Caller, key: TopicPartition, listed: OffsetLookup) {
        let elastic = self.inner.parts_mut().1;
        elastic.steering.listed(&elastic.clients, caller, key, listed);
    }
}
