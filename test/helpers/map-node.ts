/** A fake node that has only a cluster map. It accepts clients on a real socket and replies from that map. */

import { readFileSync } from 'node:fs';
import type { ExecutionContext } from 'ava';
import { parseAddress } from '../../src/base/address.ts';
import type { Address, Channel, ChannelHandler } from '../../src/base/ports.ts';
import { type ClusterMap, NO_MEMBER } from '../../src/cluster/cluster-map.ts';
import type { Command } from '../../src/cluster/commands.ts';
import { routingOf } from '../../src/cluster/electorate.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { listen } from '../../src/io/net/acceptor.ts';
import { TlsServer } from '../../src/io/tls/tls-server.ts';
import { type ClusterHost, handleClusterFrame } from '../../src/node/admin/cluster-requests.ts';
import { NO_OWNER } from '../../src/node/connection/connection.ts';
import type { ControlStatus } from '../../src/node/control/host.ts';
import { encodeTable } from '../../src/protocol/hello-codec.ts';
import { FRAME_LENGTH_MAX, PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import * as op from '../../src/protocol/opcode.ts';
import { tlsFilesOf } from '../../src/server/tls-options.ts';
import { bytes, frame, number, type PlainFrame, readStream } from '../../tools/fuzz/world/frames.ts';
import { controlOf } from './cluster-maps.ts';
import { encoded, encodedBody } from './encode.ts';
import { webSocketServer } from './web-sockets.ts';

const INCARNATION = new Uint8Array(8).fill(7);

export class MapNode implements ClusterHost {
  readonly address: string;
  readonly context: ClusterHost['context'] = { ports: { clock: { unixMs: () => Date.now() } } };
  clusterMap: ClusterMap | null;
  /** The fields in which the control plane's status differs from that of a healthy cluster. */
  control: Partial<ControlStatus> = {};
  /** The fields of the STAT reply. */
  facts: Readonly<Record<string, unknown>> = {};
  /** Whether the node imitates a version that does not know CLUS. */
  isOld = false;
  recover: (isTrial: boolean) => string | null = () => null;
  /** The hand-overs that clients have requested. */
  readonly transfers: (readonly [partition: number, to: number])[] = [];
  /** Performs a request, or returns the reason for rejecting it. */
  handOver: (partition: number, to: number) => string | null = () => null;

  private constructor(address: string, clusterMap: ClusterMap | null) {
    this.address = address;
    this.clusterMap = clusterMap;
  }

  static async on(t: ExecutionContext, address: string, clusterMap: ClusterMap | null): Promise<MapNode> {
    const node = new MapNode(address, clusterMap);
    const files = tlsFilesOf({}); // there are some under `npm run test:transport -- tls`
    const tls =
      files && new TlsServer({ cert: readFileSync(files.cert, 'utf8'), key: readFileSync(files.key, 'utf8') }, true);
    const http = webSocketServer((channel) => node.#accept(channel));
    const acceptor = await listen(
      parseAddress(address) as Address,
      (channel) => node.#accept(channel),
      http.accept.bind(http),
      null,
      tls,
    );
    t.teardown(() => acceptor.close());
    return node;
  }

  protocolVersion: number = PROTOCOL_VERSION;

  propose(command: Command): void {
    if (this.clusterMap !== null) this.clusterMap = applyCommand(this.clusterMap, command).clusterMap;
  }

  controlStatus(): ControlStatus {
    return controlOf(this.clusterMap, this.control);
  }

  requestTransfer(partition: number, to: number): string | null {
    this.transfers.push([partition, to]);
    return this.handOver(partition, to);
  }

  #accept(channel: Channel): ChannelHandler {
    let stream: Uint8Array = new Uint8Array(0);
    return {
      received: (chunk): void => {
        stream = bytes(stream, chunk);
        const { frames, restBytes } = readStream(stream, FRAME_LENGTH_MAX);
        stream = stream.slice(stream.length - restBytes);
        for (const one of frames) channel.write(this.#answer(one));
      },
      drained: () => undefined,
      ended: () => undefined,
    };
  }

  #answer({ opcode, messageId, body }: PlainFrame): Uint8Array {
    if (opcode === op.HELO) return this.#welcome();
    if (opcode === op.STAT) return frame(op.STAD, messageId, JSON.stringify({ ...this.#serving, ...this.facts }));
    if (opcode === op.CLUS && !this.isOld) {
      return encoded((frames) => {
        handleClusterFrame(
          this,
          {
            frames,
            id: 1,
            peer: -1,
            closed: false,
            owner: NO_OWNER,
            units: 0,
            turnedAway: false,
            sendLarge: () => undefined,
            abort: () => undefined,
          },
          messageId,
          body,
          0,
          body.length,
        );
      });
    }
    return frame(op.FAIL, messageId, number(2, 3), `this node does not know ${op.opcodeName(opcode)}`);
  }

  #welcome(): Uint8Array {
    const { version, addresses, primaries } =
      this.clusterMap === null
        ? { version: 0, addresses: [this.address], primaries: new Uint16Array(4).fill(NO_MEMBER) }
        : routingOf(this.clusterMap);
    const self = addresses.indexOf(this.address);
    const table = { version, partitions: primaries.length, self, members: addresses, primaries };
    const clusterId = this.clusterMap?.settings.clusterId ?? '';
    return frame(
      op.WLCM,
      0,
      ...[number(2, PROTOCOL_VERSION), INCARNATION, new Uint8Array(32)],
      encodedBody((frames) => encodeTable(frames, table)),
      ...[number(6, self + 1), number(1, clusterId.length), clusterId, number(1, this.address.length), this.address],
      ...[number(1, 0), number(4, 10_000)],
    );
  }

  /** The part of STAT that follows from the cluster map: the node serves every partition of which it is the primary. */
  get #serving(): Record<string, unknown> {
    const { partitions = [], members = [] } = this.clusterMap ?? {};
    const serving = partitions.filter(({ primary }) => members[primary]?.address === this.address).length;
    return { partitions: { total: partitions.length, serving }, obstacle: null, memory: { usedBytes: 0, maxBytes: 0 } };
  }
}
