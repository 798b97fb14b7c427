/** Reads the arguments, variables and mounts of containers from examples/ and from docs/operations/deployment.md. */
import { parseArgs } from 'node:util';
import { CORE_SCHEMA, loadAll, mergeTag } from 'js-yaml';
import { codeBlocks, readText } from '../../helpers/manual.ts';
import type { Environment } from './container-network.ts';

export interface ComposeService {
  readonly command: readonly string[];
  readonly environment: Environment;
  readonly ports: readonly string[];
  readonly volumes: readonly string[];
  readonly healthcheck: { readonly test: readonly string[] };
}

interface Variable {
  readonly name: string;
  readonly value?: string;
  readonly valueFrom?: { readonly fieldRef: { readonly fieldPath: string } };
}

interface PodContainer {
  readonly args: readonly string[];
  readonly env: readonly Variable[];
  readonly livenessProbe: { readonly httpGet: { readonly path: string } };
  readonly readinessProbe: { readonly httpGet: { readonly path: string } };
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
}

export interface StatefulSet {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly spec: {
    readonly serviceName: string;
    readonly replicas: number;
    readonly template: { readonly spec: { readonly containers: readonly [PodContainer] } };
  };
}

/** Returns the documents in `text`. Compose and Kubernetes support merge keys (`<<`). */
function parseYaml(text: string): unknown[] {
  return loadAll(text, { schema: CORE_SCHEMA.withTags(mergeTag) });
}

/** Returns the variables that the Containerfile sets for keyval. */
export function imageEnvironment(): Environment {
  const settings = readText('examples/Containerfile').matchAll(/^(?:ENV)? +(KEYVAL_\w+)=(\S+)/gm);
  return Object.fromEntries([...settings].map(([, name, value]) => [name, value]));
}

export function composeServices(): [name: string, service: ComposeService][] {
  const [file] = parseYaml(readText('examples/compose.yaml')) as [{ services: Record<string, ComposeService> }];
  return Object.entries(file.services);
}

export function statefulSet(): StatefulSet {
  const documents = parseYaml(readText('examples/statefulset.yaml')) as StatefulSet[];
  return documents.find(({ kind }) => kind === 'StatefulSet') as StatefulSet;
}

/** Returns the arguments and variables of one pod. As in Kubernetes, `$(NAME)` stays unchanged if there is no such variable. */
export function podSettings(pod: string, namespace: string): { args: string[]; env: Environment } {
  const [container] = statefulSet().spec.template.spec.containers;
  const fields: Environment = { 'metadata.name': pod, 'metadata.namespace': namespace };
  const env: Environment = Object.fromEntries(
    container.env.map(({ name, value, valueFrom }) => [
      name,
      value ?? fields[valueFrom?.fieldRef.fieldPath ?? ''] ?? '',
    ]),
  );
  const args = container.args.map((arg) => arg.replaceAll(/\$\((\w+)\)/g, (text, name) => env[name] ?? text));
  return { args, env: { ...imageEnvironment(), ...env } };
}

/** Returns the variables that the manual adds to the pods for TLS. */
export function tlsVariables(): Environment {
  const block = codeBlocks('docs/operations/deployment.md').find(
    ({ language, code }) => language === 'yaml' && /_TLS_/.test(code),
  );
  const [variables] = parseYaml(block?.code ?? '') as [Variable[]];
  return Object.fromEntries(variables.map(({ name, value = '' }) => [name, value]));
}

/** Returns the one shell command of docs/operations/deployment.md that matches `pattern`, without quotes, split into words. */
export function manualCommand(pattern: RegExp): string[] {
  const commands = codeBlocks('docs/operations/deployment.md')
    .filter(({ language }) => language === 'sh')
    .flatMap(({ code }) => code.replaceAll('\\\n', ' ').split(/&&|\n/))
    .map((command) => command.trim())
    .filter((command) => pattern.test(command));
  if (commands.length !== 1) throw new Error(`${commands.length} commands in the manual match ${pattern}, expected 1`);
  return (commands[0] as string).replaceAll("'", '').split(/\s+/);
}

/** Returns the port mapping, the volume and the node's arguments of the manual's `docker run` line. */
export function dockerRun(): { publish: string; volume: string; args: string[] } {
  const words = manualCommand(/^docker run /).slice(2);
  const text = { type: 'string' } as const;
  const options = {
    detach: { type: 'boolean' },
    name: text,
    publish: text,
    volume: text,
    'stop-timeout': text,
    restart: text,
  } as const;
  const image = words.lastIndexOf('keyval');
  const { publish = '', volume = '' } = parseArgs({ args: words.slice(0, image), options }).values;
  return { publish, volume, args: words.slice(image + 1) };
}
