//! The bytes of a [`Generation`].

use bytes::Bytes;

use super::codec::{Read, get_map, get_opt_str, put_opt_str};
use super::state::{Generation, GenerationMember};
use crate::codec::{CodecError, Decoder, Encoder};

pub(super) fn put_generation(e: &mut Encoder, generation: &Generation) {
    e.ivar(i64::from(generation.generation));
    e.bool(generation.settled);
    e.str(&generation.protocol_type);
    put_opt_str(e, generation.protocol.as_ref());
    put_opt_str(e, generation.leader.as_ref());
    e.list(&generation.members, |e, (id, seat)| {
        e.str(id);
        put_opt_str(e, seat.instance_id.as_ref());
        e.str(&seat.client_id);
        e.str(&seat.client_host);
        e.ivar(i64::from(seat.rebalance_timeout_ms));
        e.ivar(i64::from(seat.session_timeout_ms));
        e.list(&seat.protocols, |e, (name, metadata)| {
            e.str(name);
            e.bytes(metadata);
        });
        e.bytes(&seat.assignment);
    });
}

pub(super) fn get_generation(d: &mut Decoder<'_>) -> Read<Generation> {
    Ok(Generation {
        generation: d.ivar32()?,
        settled: d.bool()?,
        protocol_type: d.string()?,
        protocol: get_opt_str(d)?,
        leader: get_opt_str(d)?,
        members: get_map(d, |d| Ok((d.string()?, get_seat(d)?)))?,
    })
}

fn get_seat(d: &mut Decoder<'_>) -> Read<GenerationMember> {
    Ok(GenerationMember {
        instance_id: get_opt_str(d)?,
        client_id: d.string()?,
        client_host: d.string()?,
        rebalance_timeout_ms: d.ivar32()?,
        session_timeout_ms: d.ivar32()?,
        protocols: d.list(|d| Ok::<_, CodecError>((d.string()?, Bytes::copy_from_slice(d.bytes()?))))?,
        assignment: Bytes::copy_from_slice(d.bytes()?),
    })
}
