/** Checks mutual exclusion as the clients see it: no two of them consider the same resource held at the same time (L4). */
import type { SideClient } from '../combined/side-client.ts';

export interface Grant {
  readonly token: bigint;
  readonly held: boolean;
}

export class Holders {
  readonly #rule: string;
  /** By resource: the holder with the highest token so far. */
  readonly #newest: Map<string, { readonly side: SideClient; readonly grant: Grant }> = new Map();

  constructor(rule: string) {
    this.#rule = rule;
  }

  /**
   * Call it when `side` receives a grant, and again before it releases the grant. The second call checks a client that
   * was paused, and so could not notice its loss, when another client received the resource.
   */
  check(resource: string, side: SideClient, grant: Grant): void {
    const newest = this.#newest.get(resource);
    if (newest?.grant === grant || !grant.held) return;
    this.#newest.set(resource, { side, grant });
    if (newest === undefined) return;
    const { world } = side.load.cluster;
    const holds = `${side.name} holds ${resource} with the token ${grant.token}`;
    if (grant.token <= newest.grant.token)
      world.fail(this.#rule, `${holds}, after ${newest.side.name} held it with ${newest.grant.token}`);
    else if (newest.side.process.state === 'running' && newest.grant.held)
      world.fail(this.#rule, `${holds}, while ${newest.side.name} still holds it with ${newest.grant.token}`);
  }
}
