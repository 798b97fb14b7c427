/**
 * Gives recipes and adapters a client's keys with string values, whatever codec and read mode the application chose. It
 * uses the client's session and connections.
 */
import { GETK } from '../../protocol/opcode.ts';
import type { ClientCore } from '../client-core.ts';
import { stringCodec } from '../input/codecs.ts';
import { freshReadFlagsOf } from '../requests/key-requests.ts';
import type { Operation } from '../requests/operation.ts';
import { ListingRequests } from '../watch/listing-requests.ts';

/** @internal */
export class TextView extends ListingRequests<string> {
  readonly #core: Omit<ClientCore<string>, 'lock'>;

  constructor(core: ClientCore<unknown>) {
    const settings = { ...core.settings, codec: stringCodec, readFlags: freshReadFlagsOf(core.settings.readFlags) };
    super(settings, core.dispatcher.ports);
    this.#core = { ...core, settings };
  }

  protected override get core(): Omit<ClientCore<string>, 'lock'> {
    return this.#core;
  }

  override get partitions(): number {
    return this.core.dispatcher.router.partitions;
  }

  protected override submit(operation: Operation, signal: AbortSignal | undefined): void {
    if (operation.opcode === GETK) operation.codec = stringCodec;
    operation.failsFast = this.#core.settings.failFast;
    this.core.submit(operation, signal);
  }

  protected override pausedMs(): number {
    return this.core.pausedMs();
  }
}
