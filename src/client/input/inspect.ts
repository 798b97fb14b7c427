/**
 * Customizes how `console.log` and `util.inspect` print client objects, whose private fields would otherwise be
 * invisible.
 */
import { type InspectOptions, inspect } from 'node:util';

/**
 * Makes `util.inspect` print instances of `type` as the class name followed by the properties that the callback
 * returns.
 */
export function defineInspect<T extends object>(
  type: { readonly name: string; readonly prototype: T },
  getProperties: (shown: T) => object,
): void {
  const custom = function (this: T, _depth: number, options: InspectOptions): string {
    return `${type.name} ${inspect(getProperties(this), options)}`;
  };
  Object.defineProperty(type.prototype, inspect.custom, { value: custom });
}
