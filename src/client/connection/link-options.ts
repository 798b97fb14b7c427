/** What a client's connections run on, and how they log in. */
import type { Clock, Crypto, ProgramEnd, Random, Timers, TlsSettings, Transport } from '../../base/ports.ts';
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
  readonly programEnd?: ProgramEnd;
}

export interface LinkOptions {
  readonly tls?: TlsSettings | null;
  readonly cluster: string;
  readonly name: string;
  readonly secret: Uint8Array | null;
  /** With a user there is no secret. */
  readonly user?: UserLogin | null;
  readonly connectTimeoutMs: number;
  /** With which the ids of the client's sessions begin. */
  readonly owner: Uint8Array;
  /** False: only the given endpoints are dialled, never an advertised address. Default: true. */
  readonly directRouting?: boolean;
  /** How long a connection may be silent while a reply is awaited, before it is probed. Tests with scripted nodes raise it. */
  readonly silenceMs?: number;
}
