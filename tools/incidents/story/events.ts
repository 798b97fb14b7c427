/** Performs the events of a story, as a fault or an operator who follows the manual would. */
import type { Client } from '../../../src/client/client.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import type { Stage } from './stage.ts';
import type { Outage, StoryEvent } from './story.ts';

/** The time for which an operator waits for one step, such as the restart of a node. */
const STEP_MS_MAX = 120_000;
const RESTART_MS = 500;
const STALLS = 8;
const BETWEEN_STALLS_MS = 900;

/** Resolves when the event is over. Rejects if the cluster rejects a step of the operator, or does not finish it. */
export async function perform(event: StoryEvent, stage: Stage, client: Client): Promise<void> {
  if (event.type === 'roll') return await restartInTurn(stage);
  const { dataSeats } = stage;
  const victim = dataSeats[event.victim % dataSeats.length] as Seat;
  switch (event.type) {
    case 'node':
      return await interrupt(stage, [victim], event.outage, event.seconds);
    case 'zone':
      return await interrupt(
        stage,
        dataSeats.filter(({ zone }) => zone === victim.zone),
        event.outage,
        event.seconds,
      );
    case 'stalls':
      return await stall(stage, victim, event.stallMs);
    case 'add':
      return void addLike(stage, victim);
    case 'replace':
      return await replace(stage, victim, client);
  }
}

async function expect(stage: Stage, what: string, isMet: () => boolean): Promise<void> {
  if (!(await stage.until(isMet, STEP_MS_MAX))) throw new Error(`waited ${STEP_MS_MAX / 1000} s in vain for ${what}`);
}

function expectReady(stage: Stage, seat: Seat): Promise<void> {
  return expect(stage, `${seat.host} to be ready`, () => stage.whyUnready(seat) === null);
}

function expectExit(stage: Stage, seat: Seat): Promise<void> {
  return expect(stage, `${seat.host} to exit`, () => seat.node === null);
}

async function interrupt(stage: Stage, victims: readonly Seat[], outage: Outage, seconds: number): Promise<void> {
  const { cluster } = stage;
  const others = [
    ...cluster.seats.filter((seat) => !victims.includes(seat)),
    ...cluster.clients.map((one) => one.process),
  ];
  const changeLinks = (change: 'cut' | 'heal', { host }: Seat): void => {
    for (const other of others) {
      cluster.network[change](host, other.host);
      cluster.network[change](other.host, host);
    }
  };
  stage.note(`the outage affects ${victims.map(({ host }) => host).join(', ')}`);
  for (const seat of victims) {
    if (outage === 'cut') changeLinks('cut', seat);
    else if (outage === 'pause') seat.process?.pause();
    else if (outage === 'stop') cluster.stopNode(seat);
    else cluster.crashNode(seat, outage === 'power-off');
  }
  await stage.sleep(seconds * 1000);
  if (outage === 'stop') for (const seat of victims) await expectExit(stage, seat);
  for (const seat of victims) {
    if (outage === 'cut') changeLinks('heal', seat);
    else if (outage === 'pause') seat.process?.resume(true);
    else if (outage === 'wipe') cluster.replaceDisk(seat);
    else cluster.startNode(seat);
  }
}

async function restartInTurn(stage: Stage): Promise<void> {
  for (const seat of stage.cluster.seats) {
    stage.note(`the operator restarts ${seat.host}`);
    stage.cluster.stopNode(seat);
    await expectExit(stage, seat);
    await stage.sleep(RESTART_MS);
    stage.cluster.startNode(seat);
    await expectReady(stage, seat);
  }
}

async function stall(stage: Stage, seat: Seat, stallMs: number): Promise<void> {
  stage.note(`the stalls affect ${seat.host}`);
  for (let count = 0; count < STALLS; count += 1) {
    if (count > 0) await stage.sleep(BETWEEN_STALLS_MS);
    seat.process?.pause();
    await stage.sleep(stallMs);
    seat.process?.resume(true);
  }
}

/** Starts a new node with the zone and the memory limit of `model`. */
function addLike(stage: Stage, model: Seat): Seat {
  const { cluster } = stage;
  // `addSeat` starts the node before its limit can be set, so the machine starts it a second time.
  const added = cluster.addSeat(model.zone);
  if (model.memoryBytesMax !== null) {
    added.memoryBytesMax = model.memoryBytesMax;
    cluster.replaceDisk(added);
  }
  stage.note(`the operator adds ${added.host}, which is like ${model.host}`);
  return added;
}

async function replace(stage: Stage, old: Seat, client: Client): Promise<void> {
  const added = addLike(stage, old);
  await expectReady(stage, added);
  // A retired machine does not start its node again when that exits after the removal.
  old.isRetired = true;
  await client.admin().removeMember(old.address, { to: added.address });
  const isMember = (): boolean => stage.clusterMap?.members.some((member) => member?.address === old.address) ?? true;
  await expect(stage, `the removal of ${old.host}`, () => !isMember());
  stage.cluster.removeSeat(old);
}
