import { runInNewContext } from 'node:vm';
import test from 'ava';
import { replacePrivateNames } from '../../../tools/build/private-names.ts';

test('replacePrivateNames replaces every kind of private member, and leaves strings unchanged', (t) => {
  const code = replacePrivateNames(`
    class Counter {
      label = 'Größe 🔑 this.#count';
      static #step = 2;
      #count = 1;
      count = 10;
      get #next() { return this?.#count + Counter.#step; }
      #add() { this.#count = this.#next; }
      read() { this.#add(); return [this.label, this.#count, this.count].join(); }
    }
    new Counter().read();`);
  t.is(code.match(/#/g)?.length, 1);
  t.is(runInNewContext(code), 'Größe 🔑 this.#count,3,10');
});

test('a subclass and its base class retain separate members of the same name', (t) => {
  const code = `
    class Base { #value = 'base'; read() { return this.#value; } }
    class Derived extends Base { #value = 'derived'; read() { return [super.read(), this.#value].join(); } }
    new Derived().read();`;
  t.is(runInNewContext(replacePrivateNames(code)), 'base,derived');
});

test('a class retains its private names if it tests for one or contains another class', (t) => {
  for (const member of [
    'read(other) { return #value in other && other.#value; }',
    'inner = class { read = (outer) => outer.#value; }',
  ]) {
    const code = `class Outer { #value; ${member} }`;
    t.is(replacePrivateNames(code), code);
  }
});
