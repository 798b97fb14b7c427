/** Bodies of the login frames and of the routing table. */
import * as login from '../../../src/protocol/hello-codec.ts';
import { type BodyCodec, type Fields, hex, numberOf, textOf, unhex } from './layout.ts';

export const hello: BodyCodec = {
  read: (body) => {
    const { peer, nonce, owner, ...fields } = login.decodeHello(body);
    if (peer === null) return { ...fields, nonce: hex(nonce), ...(owner === null ? {} : { owner: hex(owner) }) };
    const { incarnation, members, ...others } = peer;
    return { ...fields, nonce: hex(nonce), ...others, incarnation: hex(incarnation), members: members.join(' ') };
  },
  write: (writer, fields) =>
    login.encodeHello(writer, {
      versionOldest: numberOf(fields, 'versionOldest'),
      version: numberOf(fields, 'version'),
      role: numberOf(fields, 'role'),
      flags: numberOf(fields, 'flags'),
      nonce: unhex(fields.nonce),
      cluster: textOf(fields, 'cluster'),
      name: textOf(fields, 'name'),
      owner: fields.owner === undefined ? null : unhex(fields.owner),
      ...(fields.user === undefined ? {} : { user: textOf(fields, 'user') }),
      peer: fields.role === login.Role.client ? null : peerOf(fields),
    }),
};

function peerOf(fields: Fields): login.PeerHello {
  return {
    incarnation: unhex(fields.incarnation),
    address: textOf(fields, 'address'),
    partitions: numberOf(fields, 'partitions'),
    replicas: numberOf(fields, 'replicas'),
    members: textOf(fields, 'members').split(' '),
    nodeId: numberOf(fields, 'nodeId'),
    clusterId: textOf(fields, 'clusterId'),
  };
}

/** For a client, the body contains only the nonce. */
export const challenge: BodyCodec = {
  read: (body) => {
    const { nonce, version } = login.decodeChallenge(body);
    return version === null ? { nonce: hex(nonce) } : { nonce: hex(nonce), version };
  },
  write: (writer, { nonce, version = null }) =>
    login.encodeChallenge(writer, { nonce: unhex(nonce), version: version as number | null }),
};

/** From a client, the body contains only the proof. */
export const proof: BodyCodec = {
  read: (body) => {
    const read = login.decodeProof(body) as login.Proof;
    return read.called === '' ? { proof: hex(read.proof) } : { proof: hex(read.proof), called: read.called };
  },
  write: (writer, { proof: own, called = '' }) =>
    login.encodeProof(writer, { proof: unhex(own), called: called as string }),
};

export const welcome: BodyCodec = {
  read: (body) => {
    const { table: routes, incarnation, proof: own, tickets, ...others } = login.decodeWelcome(body);
    const shown = tickets && { tickets: JSON.stringify([...tickets]) };
    return { ...others, incarnation: hex(incarnation), proof: hex(own), ...shownTable(routes), ...shown };
  },
  write: (writer, fields) =>
    login.encodeWelcome(writer, {
      version: numberOf(fields, 'version'),
      incarnation: unhex(fields.incarnation),
      proof: unhex(fields.proof),
      table: tableOf(fields),
      nodeId: numberOf(fields, 'nodeId'),
      clusterId: textOf(fields, 'clusterId'),
      address: textOf(fields, 'address'),
      commander: textOf(fields, 'commander'),
      maxLeaseMs: numberOf(fields, 'maxLeaseMs'),
      ...(fields.tickets === undefined ? {} : { tickets: new Map(JSON.parse(textOf(fields, 'tickets'))) }),
    }),
};

/** The request is empty, the reply is a table. */
export const table: BodyCodec = {
  read: (body) => (body.length === 0 ? {} : shownTable(login.decodeTable(body))),
  write: (writer, fields) => {
    if (fields.tableVersion !== undefined) login.encodeTable(writer, tableOf(fields));
  },
};

function shownTable({ version, partitions, self, members, primaries }: login.RoutingTable): Fields {
  return { tableVersion: version, partitions, self, members: members.join(' '), primaries: [...primaries] };
}

function tableOf(fields: Fields): login.RoutingTable {
  return {
    version: numberOf(fields, 'tableVersion'),
    partitions: numberOf(fields, 'partitions'),
    self: numberOf(fields, 'self'),
    members: textOf(fields, 'members').split(' '),
    primaries: Uint16Array.from(fields.primaries as number[]),
  };
}
