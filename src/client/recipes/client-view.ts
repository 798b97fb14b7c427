/** Sends requests with other settings than the client's, such as another codec, in its session and on its connections. */
import { GETK, RATE } from '../../protocol/opcode.ts';
import type { ClientCore } from '../client-core.ts';
import { Shape } from '../connection/reply-decoders.ts';
import type { ClientSettings } from '../input/options.ts';
import type { RequestOptions } from '../input/request-options.ts';
import type { CallOrder } from '../order/call-order.ts';
import { Operation } from '../requests/operation.ts';
import { ListingRequests } from '../watch/listing-requests.ts';

/** @internal */
export class ClientView<V> extends ListingRequests<V> {
  readonly #core: Omit<ClientCore<V>, 'lock'>;

  constructor(core: ClientCore<unknown>, settings: ClientSettings<V>) {
    super(settings, core.dispatcher.ports);
    this.#core = { ...core, settings };
  }

  protected override get core(): Omit<ClientCore<V>, 'lock'> {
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
    if (operation.opcode === GETK) operation.codec = this.#core.settings.codec;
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
