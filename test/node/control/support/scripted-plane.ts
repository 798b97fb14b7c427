/** A single control plane whose peers the test plays. Its frames are recorded, and its clock and disk are manual. */

import { ByteWriter } from '../../../../src/base/byte-writer.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { ControlPlane } from '../../../../src/node/control/control-plane.ts';
import type { ControlIdentity, ControlPorts } from '../../../../src/node/control/host.ts';
import { defaultSettings } from '../../../../src/node/settings.ts';
import { Ticker } from '../../../../src/node/ticker.ts';
import * as codec from '../../../../src/protocol/control-codec.ts';
import { FrameWriter } from '../../../../src/protocol/frame-writer.ts';
import { PROTOCOL_VERSION } from '../../../../src/protocol/limits.ts';
import * as op from '../../../../src/protocol/opcode.ts';
import { encodeRaftMessage } from '../../../../src/protocol/raft-codec.ts';
import type { Message } from '../../../../src/raft/messages.ts';
import { ManualTurn } from '../../../helpers/manual-turn.ts';
import { SimDisk } from '../../../raft/support/sim-disk.ts';

interface Sent {
  readonly to: string;
  readonly opcode: string;
  readonly body: Uint8Array;
}

interface Timer {
  readonly atMs: number;
  readonly run: () => void;
}

/** `peer(2)`: the node with id 2 at `n2:1`, incarnation all twos. */
export function peer(nodeId: number, more: Partial<codec.Founder> = {}): codec.Founder {
  const incarnation = nodeId.toString(16).padStart(2, '0').repeat(8);
  const address = `n${nodeId}:1`;
  const asked = { isMinAsked: false, protocolVersion: PROTOCOL_VERSION };
  return { address, nodeId, incarnation, zone: '', role: 'data', isVolatile: false, mayVote: true, ...asked, ...more };
}

const settings = {
  clusterName: 'test',
  partitions: 4,
  replicas: 3,
  min: 2,
  maxLeaseMs: 60_000,
  onLoss: 'stop',
} as const;

/** Returns a bootstrap set as `founders[0]` would propose it. */
export function setOf(founders: readonly codec.Founder[], clusterId: string, attempt = 1): codec.BootstrapSet {
  const sorted = [...founders].sort((one, other) => (one.address < other.address ? -1 : 1));
  return {
    clusterId,
    attempt,
    foundedAtSeconds: 1,
    settings: { ...settings, isOnLossAsked: false, isNew: false },
    founders: sorted,
  };
}

export class ScriptedPlane {
  readonly disk: SimDisk;
  readonly plane: ControlPlane;
  readonly sent: Sent[] = [];
  readonly address: string;
  readonly lines: string[] = [];
  #nowMs = 0;
  #timers: Timer[] = [];

  constructor(address: string, founders: readonly string[], disk: SimDisk = new SimDisk('/data')) {
    this.address = address;
    this.disk = disk;
    const random = new Prng(1);
    const after = (afterMs: number, run: () => void): { cancel(): void } => {
      const timer = { atMs: this.#nowMs + afterMs, run };
      this.#timers.push(timer);
      return { cancel: () => (this.#timers = this.#timers.filter((other) => other !== timer)) };
    };
    const ports: ControlPorts = {
      clock: { monotonicMs: () => this.#nowMs, unixMs: () => 1_767_225_600_000 + this.#nowMs },
      timers: { after, soon: (run) => void after(0, run), atTurnEnd: (run) => void after(0, run) },
      random: {
        u32: () => random.u32(),
        fill: (target) => target.set(target.map(() => random.below(256))),
      },
      log: { write: (level, event, fields) => this.lines.push(`${level} ${event} ${JSON.stringify(fields)}`) },
    };
    const identity: ControlIdentity = {
      cluster: 'test',
      address,
      zone: '',
      role: 'data',
      incarnation: new Uint8Array(8).fill(0x77),
      founders,
      expect: 0,
      ...settings,
      isNew: false,
      own: defaultSettings.own,
    };
    this.plane = new ControlPlane(ports, disk, identity, {
      roundTripMs: () => 0,
      send: (to, opcode, encode) => this.#send(to, opcode, encode),
      clusterMapChanged: () => undefined,
      failed: (error) => {
        throw error;
      },
    });
    new Ticker(ports.clock, ports.timers, () => this.plane.tick()).start();
    this.plane.start();
  }

  #send(to: string, opcode: number, encode: (frames: FrameWriter) => void): boolean {
    const frames = new FrameWriter(new ManualTurn().turn, { flush: () => undefined });
    frames.begin(opcode, 0);
    encode(frames);
    frames.end();
    this.sent.push({ to, opcode: op.opcodeName(opcode), body: frames.buffer.slice(12, frames.length) });
    return true;
  }

  /** Describes this node as an initial member. */
  get self(): codec.Founder {
    return this.plane.self;
  }

  run(forMs: number): void {
    const untilMs = this.#nowMs + forMs;
    for (;;) {
      const [next] = this.#timers.filter(({ atMs }) => atMs <= untilMs).sort((one, other) => one.atMs - other.atMs);
      if (next === undefined) break;
      this.#timers = this.#timers.filter((timer) => timer !== next);
      this.#nowMs = Math.max(this.#nowMs, next.atMs);
      next.run();
    }
    this.#nowMs = untilMs;
  }

  /** Returns the frames that were sent to `to` since the last call. */
  take(to: string): Sent[] {
    const taken = this.sent.filter((sent) => sent.to === to);
    for (const sent of taken) this.sent.splice(this.sent.indexOf(sent), 1);
    return taken;
  }

  // ── what peers do ──

  link({ address, nodeId, incarnation }: codec.Founder, clusterId = ''): void {
    this.plane.linked(address, {
      nodeId,
      clusterId,
      incarnation: Buffer.from(incarnation, 'hex'),
      protocolVersion: PROTOCOL_VERSION,
    });
  }

  receive<T>(from: string, opcode: number, encode: (fields: codec.Fields, value: T) => void, value: T): boolean {
    const writer = new ByteWriter();
    encode(writer, value);
    const bytes = writer.finish();
    return this.plane.frame(from, opcode, bytes, 0, bytes.length);
  }

  join(founder: codec.Founder): void {
    this.receive(founder.address, op.JOIN, codec.encodeFounder, founder);
  }

  ask(from: string, set: codec.BootstrapSet): void {
    this.receive(from, op.FNDQ, codec.encodeBootstrapSet, set);
  }

  answer(from: string, clusterId: string): void {
    this.receive(from, op.FNDA, codec.encodeBootstrapAnswer, { clusterId, isPromised: true, why: '' });
  }

  announce(from: string, clusterId: string): void {
    this.receive(from, op.FNDC, codec.encodeClusterId, clusterId);
  }

  raft(from: codec.Founder, message: Message): void {
    this.receive(from.address, codec.raftOpcodes.get(message.type) ?? 0, encodeRaftMessage, message);
  }

  /** Returns the replies to FNDQ since the last call: `promised`, or the reason for the rejection. */
  answers(to: string): string[] {
    return this.take(to).flatMap(({ opcode, body }) => {
      const answer = opcode === 'FNDA' ? codec.decodeBootstrapAnswer(body, 0, body.length) : null;
      return answer === null ? [] : [answer.isPromised ? 'promised' : answer.why];
    });
  }

  /** Returns the bootstrap sets that this node has proposed since the last call. */
  asked(to: string): codec.BootstrapSet[] {
    const bodies = this.take(to).filter(({ opcode }) => opcode === 'FNDQ');
    return bodies.map(({ body }) => codec.decodeBootstrapSet(body) as codec.BootstrapSet);
  }
}
