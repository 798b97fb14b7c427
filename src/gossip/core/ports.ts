/** What a member of the gossip is given and what it tells. Addresses are `IP:port`, as `formatAddress` writes them. */
import type { Clock, Crypto, Log, Random, Timers, Transport } from '../../base/ports.ts';

export interface GossipSettings {
  /** For people, for the places of quorums and for votes. */
  readonly name: string;
  /** Only members with the same cluster name and secret hear each other (V10). */
  readonly cluster: string;
  readonly secret: Uint8Array | null;
  /** A second secret with which other members may call this one during a rotation. */
  readonly acceptSecret?: Uint8Array | undefined;
  /** Where this member takes datagrams and connections, the likeliest first. */
  readonly addresses: readonly string[];
  /** Where open files are scarce: fewer connections that have not named their purpose. */
  readonly strangersMax?: number;
}

/** AES-256-GCM with `counter` as its nonce and a tag of 16 bytes at the end. */
export interface Cipher {
  seal(key: Uint8Array, counter: number, plain: Uint8Array): Uint8Array;
  /** Null: it was not sealed with this key and counter. */
  open(key: Uint8Array, counter: number, sealed: Uint8Array): Uint8Array | null;
}

export interface GossipPorts {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly crypto: Pick<Crypto, 'hmac' | 'equal'>;
  readonly cipher: Cipher;
  readonly transport: Transport;
  /** Sends from the member's own port, and may keep the bytes. Never throws: what cannot leave is lost. */
  send(datagram: Uint8Array, to: string): void;
  /** The addresses that something given to `join` leads to now. Rejects with an Error that says why there are none. */
  resolve(source: string): Promise<readonly string[]>;
}

export interface MemberInfo {
  readonly name: string;
  /** One run of one process, in hexadecimal digits. */
  readonly incarnation: string;
  readonly addresses: readonly string[];
  readonly state: 'alive' | 'suspect' | 'dead' | 'left';
  readonly isSelf: boolean;
}

/** The last write of a key. */
export interface Change {
  readonly key: string;
  /** Null: deleted. The map keeps these bytes: nobody may change them. */
  readonly value: Uint8Array | null;
  /** The writer's name; of a deletion that is no longer kept, the name of the member that told of it. */
  readonly origin: string;
  /** When it was written, in the cluster's time. */
  readonly timeMs: number;
  /** With the time, its stamp (V12). A deletion that is no longer kept has the stamp of the value that it removed. */
  readonly counter: number;
  readonly writer: number;
  /** Among its writer's writes (V14). */
  readonly number: number;
}

/** Called in the middle of the member's work: a listener notes what it is told, and neither throws nor calls the member. */
export interface GossipListener {
  /** Own writes too, and writes of an equal value. Not the deletion of what was absent. */
  changed(change: Change): void;
  /** An own write from before the first meeting has got its final stamp (V13). */
  restamped?(change: Change): void;
  /** Another member has come (`alive`) or gone (`dead`, `left`). */
  memberChanged(member: MemberInfo): void;
  /** This member's own probe of another has failed. */
  suspected?(member: MemberInfo): void;
  /** Another member is alive under this one's name (V6). */
  nameShared?(other: MemberInfo, keepsName: boolean): void;
}

/** Of `n` members, `needed` must answer: r of a read, w of a write. Whole numbers, 1 ≤ needed ≤ n. */
export interface Quorum {
  readonly n: number;
  readonly needed: number;
  readonly timeoutMs: number;
}

/** Since the member began. */
export interface GossipCounts {
  datagramsSent: number;
  bytesSent: number;
  /** Datagrams and connections: garbage, replays, other clusters. */
  refused: number;
  exchanges: number;
  suspicions: number;
}
