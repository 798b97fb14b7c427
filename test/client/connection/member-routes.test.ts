/** R25: the attempts with which a client tries to reach a member through a gateway. */
import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import { type FailedRoute, MemberRoutes } from '../../../src/client/connection/member-routes.ts';
import type { Route } from '../../../src/client/connection/node-connection.ts';
import type { ClientPorts } from '../../../src/client/connection/node-link.ts';
import { KeyvalError } from '../../../src/errors.ts';

const RELAYED = { endpoint: 'balancer:1', target: 'member:1' };

function startRound(member: { isNeeded: boolean }) {
  const ports = { clock: { monotonicMs: () => 0 }, random: new Prng(1) } as unknown as ClientPorts;
  const context = { mayDialAdvertised: () => false, gateways: () => ['balancer:1'], isNeeded: () => member.isNeeded };
  return new MemberRoutes('member:1', ports, context).round();
}

function dropped(route: Route | null): FailedRoute {
  return { route: route as Route, kind: 'dropped', error: new KeyvalError('KV_UNREACHABLE', 'the connection broke') };
}

test('a client makes up to three concurrent attempts to reach a member that requests need', (t) => {
  const next = startRound({ isNeeded: true });
  t.deepEqual([next([]), next([]), next([]), next([])], [RELAYED, RELAYED, RELAYED, null]);
});

test('a client makes one attempt at a time to reach a member that no request needs', (t) => {
  const member = { isNeeded: false };
  const next = startRound(member);
  const failures = [dropped(next([]))];
  t.is(next([]), null);
  t.deepEqual(next(failures), RELAYED);
  t.is(next(failures), null);
  member.isNeeded = true;
  t.deepEqual(next(failures), RELAYED);
});
