/**
 * Gives recipes and adapters a client's keys with string values, whatever codec and read mode the application chose. It
 * uses the client's session and connections.
 */
import { GETK, RATE } from '../../protocol/opcode.ts';
import type { ClientCore } from '../client-core.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { stringCodec } from '../input/codecs.ts';
import type { RequestOptions } from '../input/request-options.ts';
import type { CallOrder } from '../order/call-order.ts';
import { freshReadFlagsOf } from '../requests/key-requests.ts';
import { Operation } from '../requests/operation.ts';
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

  /** Sends a RATE request, and returns the body of its reply. */
  rate(key: string, payload: Uint8Array, span: number, options: RequestOptions): Promise<Uint8Array> {
    return new Promise<unknown>((resolve, reject) => {
      const operation = new Operation(RATE, key, payload, this.deadline(options), resolve, reject);
      operation.shape = Shape.body;
      operation.span = span;
      this.submit(operation, options.signal);
    }) as Promise<Uint8Array>;
  }

  protected override submit(operation: Operation, signal: AbortSignal | undefined): void {
    if (operation.opcode === GETK) operation.codec = stringCodec;
    operation.failsFast = this.#core.settings.failFast;
    this.core.submit(operation, signal);
  }

  protected override get order(): CallOrder {
    return this.#core.dispatcher.order;
  }

  protected override pausedMs(): number {
    return this.core.pausedMs();
  }
}
