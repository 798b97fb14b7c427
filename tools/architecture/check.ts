/** Lists the architecture rules that the source tree must satisfy, each keyed by a one-line description. */
import { functionAssignmentRule, headerCommentRule, oldVersionRule, spreadRule } from './form-rules.ts';
import {
  clientEntryRule,
  cycleRule,
  layerRule,
  packageRule,
  subfolderCycleRule,
  typeCycleRule,
} from './import-rules.ts';
import type { Rule } from './source-tree.ts';
import { coreWordRule, messageRule, simulatedWordRule, timerRule } from './word-rules.ts';

/**
 * Returns the architecture rules, keyed by their descriptions. `dependencies` lists the npm packages that the code in
 * src/ may use at run time.
 */
export function rules(dependencies: readonly string[]): ReadonlyMap<string, Rule> {
  return new Map<string, Rule>([
    ['every import is allowed by the layer table', layerRule],
    ['every imported package is a declared dependency', packageRule(dependencies)],
    ["the client's entry point loads no server code and no package", clientEntryRule],
    ['run-time imports form no cycle between files', cycleRule],
    ['run-time imports form no cycle between the subfolders of client/ or node/', subfolderCycleRule],
    ['an import cycle in the client has at most 20 files, counting type imports', typeCycleRule('client/', 20)],
    ['an import cycle in the node has at most 55 files, counting type imports', typeCycleRule('node/', 55)],
    ['core modules are synchronous and use no clock, random numbers or process state', coreWordRule],
    ['protocol/, node/ and client/ get time and random numbers only from injected interfaces', simulatedWordRule],
    ['only io/ sets real timers', timerRule],
    ['only protocol/ parses or edits the text of an error', messageRule],
    ['every file starts with a header comment', headerCommentRule],
    ['no array is spread into the arguments of push, unshift, Math.min or Math.max', spreadRule],
    ['the client and the gateways assign no function literal to a property', functionAssignmentRule],
    ['only cluster/ knows the protocol versions that are no longer supported', oldVersionRule],
  ]);
}
