/**
 * Replaces `node:events` in the published type declarations, which must compile without `@types/node`. If `@types/node`
 * is installed, this class is compatible with its `EventEmitter`.
 */
// biome-ignore lint/suspicious/noExplicitAny: events that keyval does not know may bring anything
type Listener = (...args: any[]) => void;

export declare class EventEmitter<Events extends Record<keyof Events, unknown[]>> {
  on<Name extends keyof Events>(event: Name, listener: (...args: Events[Name]) => void): this;
  on(event: string | symbol, listener: Listener): this;
  once<Name extends keyof Events>(event: Name, listener: (...args: Events[Name]) => void): this;
  once(event: string | symbol, listener: Listener): this;
  off<Name extends keyof Events>(event: Name, listener: (...args: Events[Name]) => void): this;
  off(event: string | symbol, listener: Listener): this;
  addListener<Name extends keyof Events>(event: Name, listener: (...args: Events[Name]) => void): this;
  addListener(event: string | symbol, listener: Listener): this;
  removeListener<Name extends keyof Events>(event: Name, listener: (...args: Events[Name]) => void): this;
  removeListener(event: string | symbol, listener: Listener): this;
  prependListener<Name extends keyof Events>(event: Name, listener: (...args: Events[Name]) => void): this;
  prependListener(event: string | symbol, listener: Listener): this;
  prependOnceListener<Name extends keyof Events>(event: Name, listener: (...args: Events[Name]) => void): this;
  prependOnceListener(event: string | symbol, listener: Listener): this;
  removeAllListeners(event?: string | symbol): this;
  emit<Name extends keyof Events>(event: Name, ...args: Events[Name]): boolean;
  emit(event: string | symbol, ...args: unknown[]): boolean;
  listenerCount(event: string | symbol, listener?: Listener): number;
  listeners(event: string | symbol): Listener[];
  rawListeners(event: string | symbol): Listener[];
  eventNames(): (string | symbol)[];
  setMaxListeners(count: number): this;
  getMaxListeners(): number;
}
