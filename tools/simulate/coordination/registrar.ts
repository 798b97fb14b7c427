/**
 * Simulates a service that registers its address for service discovery (C22). It randomly updates the address, or
 * deregisters or crashes and then registers again.
 */
import type { Registration } from '../../../src/client/locks/registration.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { chance, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { type Actor, RESTART_MS } from './actor.ts';
import type { Ledger } from './ledger.ts';

export class Registrar implements Actor {
  error: KeyvalError | null = null;
  readonly #key: string;
  readonly #ledger: Ledger;
  readonly #newSide: () => SideClient;
  readonly #closer: AbortController = new AbortController();
  #side: SideClient;
  #registration: Registration | null = null;
  #values = 0;

  /** `newSide` creates the client that registers the service. It is called at the start and after each crash. */
  constructor(key: string, ledger: Ledger, newSide: () => SideClient) {
    this.#key = key;
    this.#ledger = ledger;
    this.#newSide = newSide;
    this.#side = newSide();
  }

  get #value(): string {
    return `address${this.#values}`;
  }

  get lag(): string | null {
    const text = this.#ledger.of(this.#key).current.keys.get(this.#key)?.text;
    if (this.#registration?.registered && text === this.#value) return null;
    return `the registration of '${this.#key}' is not restored: the key has ${text} instead of ${this.#value}`;
  }

  async run(): Promise<void> {
    while (!this.#closer.signal.aborted) {
      const { load, random } = this.#side;
      await load.resumed;
      if (this.#registration === null) await this.#register();
      else if (load.running) await this.#change(this.#registration);
      await this.#side.sleep(this.#registration === null ? RESTART_MS : spread(random, 500, 16_000));
    }
  }

  async #register(): Promise<void> {
    const side = this.#side;
    const { signal } = this.#closer;
    this.#values += 1;
    const registration = await side.attempt('register', side.client.register(this.#key, this.#value, { signal }));
    this.error = registration instanceof KeyvalError ? registration : null;
    if (registration instanceof KeyvalError) return;
    this.#registration = registration;
    registration.on('restored', () => side.load.counters.count('registrationsRestored'));
    registration.on('error', (error) => {
      this.error = side.load.recorder.mustBeExpected(`registration by ${side.name}`, error);
    });
  }

  async #change(registration: Registration): Promise<void> {
    const side = this.#side;
    if (chance(side.random, 0.7)) {
      this.#values += 1;
      // A failed update may leave the previous value in place, so it is repeated.
      while ((await side.attempt('register', registration.update(this.#value))) instanceof KeyvalError) {
        if (this.#closer.signal.aborted) return;
        await side.sleep(RESTART_MS);
      }
      return;
    }
    this.#registration = null;
    if (chance(side.random, 0.5)) return registration.close();
    side.crash(chance(side.random, 0.5));
    this.#side = this.#newSide();
  }

  async close(): Promise<void> {
    this.#closer.abort();
    await this.#registration?.close();
  }
}
