//! Changes of members that also keep a consumer group's indexes, `owners` and `instances`, in step.

use super::state::{ConsumerGroup, Current, Member, partitions_of};

impl ConsumerGroup {
    pub(super) fn put_member(&mut self, member: Member) {
        let id = member.member_id.clone();
        if let Some(instance) = &member.instance_id {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.members.entry(id).or_default().member = member;
    }

    pub(super) fn put_current(&mut self, member_id: &str, current: Current) {
        let Some(state) = self.members.get_mut(member_id) else {
            return;
        };
        let old = std::mem::replace(&mut state.current, current);
        let new = state.current.clone();
        self.disown(member_id, &old);
        for (topic, partition) in partitions_of(&new.assigned).chain(partitions_of(&new.revoking)) {
            let owners = self.owners.entry((topic, partition)).or_default();
            owners.insert(member_id.to_owned());
        }
    }

    pub(super) fn remove_member(&mut self, member_id: &str) {
        let Some(state) = self.members.remove(member_id) else {
            return;
        };
        self.disown(member_id, &state.current);
        if let Some(instance) = &state.member.instance_id
            && self.instances.get(instance).is_some_and(|id| id == member_id)
        {
            self.instances.remove(instance);
        }
    }

    /// Removes what the member holds from the index, but never somebody else's entry: in a replay over a newer
    /// state the partition may belong to another member already.
    fn disown(&mut self, member_id: &str, current: &Current) {
        for key in partitions_of(&current.assigned).chain(partitions_of(&current.revoking)) {
            if let Some(owners) = self.owners.get_mut(&key) {
                owners.remove(member_id);
                if owners.is_empty() {
                    self.owners.remove(&key);
                }
            }
        }
    }
}
