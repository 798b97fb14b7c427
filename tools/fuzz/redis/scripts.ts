/** Generates Lua scripts that call commands, compute with their replies, and return or raise every type of value. */
import { type Args, type CommandSource, PUBLISH } from './commands.ts';

export interface Script {
  readonly source: string;
  /** The arguments of EVAL after the source. */
  readonly args: Args;
}

const OTHER_CALLS = [...PUBLISH, ...PUBLISH, ['multi'], ['watch', 'key']];
const WRAPPERS = ['call', 'pcall'].map((name) => `return redis.${name}(unpack(ARGV))`);
/**
 * A double that needs more than 15 digits has several equally short texts, and Redis does not always choose the nearest.
 * A script therefore checks that such an argument denotes its number, and then stores one text on both servers.
 */
const IS_LONG_FRACTION = "type(n) == 'number' and n % 1 ~= 0 and tonumber(string.format('%.15g', n)) ~= n";
const ALL_DIGITS = "string.format('%.17g', n)";

/**
 * A grammar, in which `<name>` stands for any rule of that name. It avoids what Lua leaves undefined: addresses, the
 * order of `pairs` and the sign of NaN.
 */
const RULES: Readonly<Record<string, string>> = {
  number: `0 | 1 | -1 | 7 | 3.99 | -2.5 | 0.1 | 1e15 | 2^31 | 2^53 | 1700000000123 | #KEYS | #ARGV | #(<string>)
    | (<number> + <number>) | (<number> - <number>) | (<number> * 1000) | (<number> / 3) | (<number> % 7)
    | math.floor(<number>) | math.ceil(<number>) | math.max(<number>, <number>) | math.abs(<number>)
    | (tonumber(ARGV[1]) or 5) | select('#', <value>, <value>) | <bits> | struct.size(<format>)
    | (struct.unpack('>d', struct.pack('>d', <number>)))`,
  bits: `5 | bit.tobit(<number>) | bit.bnot(<number>) | bit.band(<number>, <number>) | bit.bor(<number>, <number>, 8)
    | bit.bxor(<number>, <number>) | bit.lshift(<number>, <number>) | bit.rshift(<number>, <number>)
    | bit.arshift(<number>, 3) | bit.rol(<number>, <number>) | bit.ror(<number>, 9) | bit.bswap(<number>)`,
  format: `'b' | 'B' | '>h' | '<H' | 'i' | '>I3' | 'l' | '>L' | 'i8' | 'T' | '!4xi' | ' x>I2'`,
  string: String.raw`'' | 'abc' | 'two words' | '\255\0\r\n' | '12' | KEYS[1] | ARGV[1] | ARGV[2] | type(<value>)
    | (<string> .. <string>) | (<string> .. (<number>)) | tostring(<number>) | string.upper(<string>)
    | string.sub(<string>, 2, -2) | string.rep(<string>, 2) | string.reverse(<string>) | redis.sha1hex(<string>)
    | string.format('%d', <number>) | string.format('%.3f:%5s', <number>, <string>) | string.format('%q', <string>)
    | (string.gsub(<string>, '%d+', '[%0]')) | table.concat({<string>, <number>}, ',')
    | cjson.encode({<number>, <string>, {a = true}}) | cjson.decode(cjson.encode({<string>}))[1]
    | bit.tohex(<number>) | bit.tohex(<number>, -4) | struct.pack(<format>, <bits>) | string.sub(<string>, 1, 2^40)
    | struct.pack('fs', <number>, <string>) | struct.pack('Bc0', 3, <string>)`,
  value: `nil | true | false | <number> | <number> | <string> | <string> | r[1] | r[#r] | r[#r] | {} | {<value>, <value>}
    | {ok = <string>} | {err = <string>} | redis.status_reply(<string>) | redis.error_reply('MY failure')
    | (r[1] == <value>) | (not <value>) | (<number> < <number>) | string.match(<string>, '%a+')
    | {string.find(<string>, 'b', 1, true)} | {string.byte(<string>, 1, 3)} | {unpack(KEYS)}
    | {double = <number>} | {map = {a = <number>}} | {set = {[<string>] = true}} | {set = {}}
    | {big_number = '123456789012345678901234567890'} | {big_number = <string>} | type(redis.REDIS_VERSION)
    | {struct.unpack(<format>, <string> .. '12345678')} | {struct.unpack('Bc0s', struct.pack('Bc0s', 2, 'ab', <string>))}`,
  statement: `r[#r + 1] = <call> | r[#r + 1] = <call> | r[#r + 1] = <call> | r[#r + 1] = <call> | r[#r + 1] = <value>
    | if <value> then r[#r + 1] = <call> else r[#r + 1] = <call> end
    | r[#r + 1] = {pcall(function() return <call> end)}
    | for i = 1, 3 do r[#r + 1] = redis.pcall('incrby', KEYS[1], i) end
    | redis.set_repl(redis.REPL_ALL)
    | do local n = <number> redis.call('set', KEYS[1], n) if ${IS_LONG_FRACTION} then r[#r + 1] = tonumber(redis.call('get', KEYS[1])) == n redis.call('set', KEYS[1], ${ALL_DIGITS}) end end
    | do local n = <value> if ${IS_LONG_FRACTION} then n = ${ALL_DIGITS} end r[#r + 1] = redis.pcall('append', KEYS[#KEYS], n) end`,
  failure: `error('boom') | error({err = 'MY failure'}) | r = r.x.y | r = 1 + {} | r = missing | missing = 1
    | assert(false, 'no') | redis.call() | r = = 1 | r = string.rep() | r = cjson.decode('{')
    | r = struct.unpack('i', '') | r = struct.pack('?', 1) | r = bit.band('x') | redis.set_repl(99)`,
};
const CHOICES = new Map(Object.entries(RULES).map(([name, text]) => [name, text.split(/\s+\| /)]));
const DEPTH_MAX = 4;

/** Returns a script that may use undeclared keys. It calls only commands whose replies must be identical. */
export function randomScript(source: CommandSource): Script {
  const argv = [source.integer(), source.value()];
  const keys = source.chance(0.7) ? source.keys : source.keys.slice(0, 1);
  const call = (): string => {
    const [name, ...args] = source.chance(0.06) ? source.command(OTHER_CALLS) : source.dataCommand(true);
    const passed = args.map((arg) => {
      if (keys.includes(arg)) return `KEYS[${keys.indexOf(arg) + 1}]`;
      return /^-?[1-9]\d{0,13}$/.test(arg) && source.chance(0.5) ? arg : `ARGV[${argv.push(arg)}]`;
    });
    return `redis.${source.chance(0.5) ? 'call' : 'pcall'}(${[`'${name}'`, ...passed].join(', ')})`;
  };
  const expand = (text: string, depth: number): string =>
    text.replace(/<(\w+)>/g, (_, name: string) => {
      if (name === 'call') return call();
      const choices = CHOICES.get(name) as string[];
      return expand(source.pick(depth < DEPTH_MAX ? choices : choices.filter((one) => !one.includes('<'))), depth + 1);
    });
  const lines = source.several(0, 4, () => (source.chance(0.03) ? '<failure>' : '<statement>'));
  const text = expand(['local r = {}', ...lines, source.chance(0.6) ? 'return r' : 'return <value>'].join('\n'), 0);
  const count = source.chance(0.02) ? source.pick(['-1', '99', 'x']) : `${keys.length}`;
  return { source: text, args: [count, ...keys, ...argv] };
}

const LISTINGS = [
  "for _, key in ipairs(redis.call('keys', ARGV[1])) do visit(key) end",
  `local cursor = 0
  repeat
    local page = redis.call('scan', cursor, 'match', ARGV[1], unpack(ARGV, 4))
    for _, key in ipairs(page[2]) do visit(key) end
    cursor = tonumber(page[1])
  until cursor == 0`,
];
const LISTING_WRITES = [
  '',
  "redis.call('set', ARGV[2], 1)",
  "redis.call('del', ARGV[3])",
  "redis.call('del', ARGV[2])",
];
const VISITS = ['type', 'exists', 'del', 'get', 'persist'];

/** Returns a script that lists keys between its writes. It sorts their hashes, because the order is undefined. */
export function listingScript(source: CommandSource): Args {
  const steps = source.several(1, 3, () => `${source.pick(LISTING_WRITES)} seen = {} ${source.pick(LISTINGS)}`);
  const text = `local found, seen = {}
    local function visit(key)
      if seen[key] then return end
      seen[key] = true
      local reply = redis.pcall('${source.pick(VISITS)}', key)
      found[#found + 1] = redis.sha1hex(key .. tostring(type(reply) == 'table' and (reply.ok or 'error') or reply))
    end
    ${steps.join('\n')}
    table.sort(found)
    return found`;
  const pattern = source.pick([
    `${source.prefix}*`,
    `*${source.tag}/*`,
    source.prefix + source.expand('glob').join(''),
  ]);
  const options = source.pick([[], ['count', '1000'], ['type', 'string'], ['type', source.type]]);
  return ['eval', text, '0', pattern, source.key(), source.pick(source.allKeys), ...options];
}

/** Returns a script that only calls a command, so that its reply can be compared by the rules for that command. */
export function wrap(source: CommandSource, args: Args): Args {
  const keys = source.chance(0.5) ? source.keys : source.keys.slice(0, source.database === '0' ? 1 : 0);
  return ['eval', source.pick(WRAPPERS), `${keys.length}`, ...keys, ...args];
}

/** Returns the command inside a result of `wrap`, and any other command unchanged. */
export function unwrap(args: Args): Args {
  return WRAPPERS.includes(args[1] ?? '') ? args.slice(3 + Number(args[2])) : args;
}
