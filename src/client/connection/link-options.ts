/** The I/O dependencies and login options shared by all connections of a client. */
import type { Clock, Crypto, ProcessExit, Random, Timers, TlsSettings, Transport } from '../../base/ports.ts';
import type { Turn } from '../../base/turn.ts';
import type { UserLogin } from '../input/user-login.ts';
import type { RenewalHost } from '../renewal/work.ts';

export interface ClientPorts {
  readonly transport: Transport;
  readonly timers: Timers;
  readonly clock: Clock;
  readonly random: Random;
  readonly crypto: Crypto;
  readonly turn: Turn;
  /** Renews leases off the main thread. */
  readonly renewal?: RenewalHost;
  readonly programEnd?: ProcessExit;
}

export interface LinkOptions {
  readonly tls?: TlsSettings | null;
  readonly cluster: string;
  readonly name: string;
  readonly secret: Uint8Array | null;
  /** The user name and password to log in with. If they are set, `secret` is null. */
  readonly user?: UserLogin | null;
  readonly connectTimeoutMs: number;
  /** The client's default request timeout, if it has one. */
  readonly timeoutMs?: number;
  /** The prefix shared by the IDs of all sessions of this client. */
  readonly owner: Uint8Array;
  /**
   * If false, the client dials only the endpoints passed to `connect`, and never the addresses that nodes advertise.
   * The default is true.
   */
  readonly directRouting?: boolean;
  /**
   * How long a connection may be silent while a reply is pending before the client sends a PING. Tests with scripted
   * nodes raise it.
   */
  readonly silenceMs?: number;
}
