/** Converts the table of node options to the flags, variables and configuration file fields of `keyval-node`. */
import { SLOTS } from '../../base/hash-slot.ts';
import { NO_DATA, type NodeOptions, nodeOptions, type Syntax } from '../../server/node-options.ts';
import * as kinds from '../config/kinds.ts';
import { type ConfigOption, yargsOptions } from '../config/option.ts';
import { flag, type OptionTable, valueOption } from '../shared/command-line.ts';

interface NodeConfigOption extends ConfigOption {
  readonly field: keyof NodeOptions;
  /** True if the option names a file whose contents are the value of `field`. */
  readonly isSecretFile: boolean;
  readonly environment: string;
}

export const NODE_PROGRAM = 'keyval-node';

/** The environment variable with the path of the node's configuration file. */
export const NODE_FILE_VARIABLE = 'KEYVAL_CONFIG';

export const nodeOptionTable: readonly NodeConfigOption[] = Object.entries(nodeOptions).map(
  ([field, { type, ...option }]) => ({
    environment: `KEYVAL_${option.name.toUpperCase().replaceAll('-', '_')}`,
    defaultValue: null,
    ...option,
    field: field as keyof NodeOptions,
    isSecretFile: type.syntax === 'secretFile',
    kind: kindOf(type),
  }),
);

function kindOf(type: Syntax): kinds.Kind {
  switch (type.syntax) {
    case 'integer':
      return kinds.integerRange(type.min, type.max, type.meaning);
    case 'duration':
      // The parser only decides whether 0 is allowed. `checkNodeOptions` checks the range.
      return kinds.time(Math.min(type.min, 1));
    case 'choice':
      return kinds.choice(type.choices);
    case 'pattern':
      return kinds.text(type.rule, type.pattern);
    case 'list':
      return kinds.list(type.rule);
    case 'partitionCount':
      return kinds.powerOfTwo(SLOTS);
    case 'directory':
      return kinds.directory(NO_DATA);
    case 'secretFile':
      return kinds.path();
    default: {
      const { address, addresses, joinSources, path, storeUrl, onOff, size } = kinds;
      return { address, addresses, joinSources, path, storeUrl, onOff, size }[type.syntax]();
    }
  }
}

/**
 * All command-line flags of `keyval-node`: the option table plus the flags that select and inspect the configuration.
 */
export const nodeCommandOptions: OptionTable = {
  ...yargsOptions(nodeOptionTable),
  config: valueOption('JSON configuration file, keyed by option name', undefined, 'files'),
  'print-config': flag('print the effective configuration with the source of each value, then exit'),
  'check-config': flag('validate the configuration and list all errors, then exit'),
  'config-schema': flag('print the JSON Schema of the configuration file, then exit'),
};
