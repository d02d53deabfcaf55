// Calls with the npm package etcd3, which connects to all members. See reporting.py for the output.
"use strict";

const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { Etcd3 } = require("etcd3");

const PATIENCE_MS = 30000;
const LOSS_COUNT = 30;
const ids = new Set(["ID", "lease", "cluster_id", "member_id", "raft_term"]);
const revisions = new Set(["revision", "mod_revision", "create_revision"]);

const client = new Etcd3({ hosts: process.argv.slice(2) });
const input = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
let base = 0;

function plain(value, name) {
  if (Buffer.isBuffer(value)) return value.toString();
  if (ids.has(name)) return Number(value) !== 0;
  if (revisions.has(name)) return Number(value) && Number(value) - base;
  if (Array.isArray(value)) return value.map((one) => plain(one));
  if (value === null || typeof value !== "object") return value;
  return Object.fromEntries(Object.entries(value).map(([key, held]) => [key, plain(held, key)]));
}

const say = (value) => console.log(JSON.stringify(value));
const tell = (call, brought) => say([call, plain(brought) ?? null]);

async function attempt(name, call) {
  try {
    tell(name, await call());
  } catch (error) {
    tell(name, { raised: error.constructor.name, words: error.message });
  }
}

async function order(what) {
  say({ order: what });
  await input.next();
}

async function keepTrying(call) {
  const end = Date.now() + PATIENCE_MS;
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (Date.now() > end) throw error;
      await sleep(50);
    }
  }
}

async function keys() {
  await attempt("get absent", () => client.get("a").string());
  for (const [key, value] of [["a", "1"], ["b", 3], ["c", '{"x": 2}'], ["d/x", "ü"]]) {
    await attempt(`put ${key}`, () => client.put(key).value(value));
  }
  await attempt("put previous", () => client.put("a").value("11").getPrevious());
  await attempt("touch", () => client.put("a").touch());
  await attempt("touch absent", () => client.put("no").touch());
  await attempt("put nothing", () => client.put("").value("x"));
  await attempt("get", () => client.get("a").exec());
  await attempt("number", () => client.get("b").number());
  await attempt("json", () => client.get("c").json());
  await attempt("exists", () => client.get("a").exists());
  await attempt("old", () => client.get("a").revision(base + 1).string());
  await attempt("serializable", () => client.get("a").serializable(true).string());
  await attempt("prefix", () => client.getAll().prefix("d/").strings());
  await attempt("range", () => client.getAll().inRange({ start: "a", end: "c" }).keys());
  await attempt("count", () => client.getAll().count());
  for (const target of ["Key", "Version", "Create", "Mod", "Value"]) {
    await attempt(`sort ${target}`, () => client.getAll().sort(target, "Descend").limit(3).keys());
  }
  await attempt("namespace", () => client.namespace("d/").getAll().strings());
  await attempt("delete", () => client.delete().key("c").getPrevious());
  await attempt("delete absent", () => client.delete().key("c"));
  await attempt("delete prefix", () => client.delete().prefix("d/"));
}

async function transactions() {
  const compared = () =>
    client.if("a", "Value", "==", "11").and("a", "Version", ">", 1).and("no", "Create", "==", 0);
  const both = () =>
    compared().then(client.put("t").value("1"), client.get("a"), client.delete().key("a"))
      .else(client.get("t")).commit();
  await attempt("txn", both);
  await attempt("txn else", both);
  const put = (value) => client.put("t").value(value);
  await attempt("txn twice", () => client.if("t", "Version", ">", 0).then(put(1), put(2)).commit());
  await client.put("count").value(0);
  const add = async (tx) => tx.put("count").value((await tx.get("count").number()) + 1);
  const adding = Array(5).fill().map(() => client.stm({ retries: 50 }).transact(add));
  await Promise.all(adding);
  await attempt("counted", () => client.get("count").number());
}

async function leases() {
  const lease = client.lease(60);
  await attempt("put leased", () => lease.put("leased").value("1"));
  await attempt("leased", () => client.get("leased").exec());
  await attempt("keepaliveOnce", () => lease.keepaliveOnce());
  await attempt("revoke", () => lease.revoke());
  await attempt("revoked", () => client.get("leased").string());
  await attempt("unknown lease", () => client.put("leased").lease(12345).value("1"));
  const short = client.lease(2, { autoKeepAlive: false });
  const watcher = await client.watch().key("short").withPreviousKV().create();
  const expired = seen(watcher, 2);
  await short.put("short").value("1");
  tell("expired", await expired);
  await watcher.cancel();
}

async function locks() {
  const lock = await client.lock("door").ttl(20).acquire();
  await attempt("held by another", () => client.lock("door").acquire());
  await attempt("release", () => lock.release());
  await attempt("do", () => client.lock("door").do(() => "done"));
}

async function elections() {
  const election = client.election("head", 20);
  const first = election.campaign("one");
  await new Promise((resolve) => first.once("elected", resolve));
  const second = election.campaign("two");
  tell("leader", await election.leader());
  await first.proclaim("one again");
  tell("proclaimed", await election.leader());
  const elected = new Promise((resolve) => second.once("elected", resolve));
  await first.resign();
  await elected;
  tell("next leader", await election.leader());
  await second.resign();
  tell("none leads", (await election.leader()) === undefined);
}

// Resolves to the requested number of events of a watcher.
function seen(watcher, count) {
  const events = [];
  return new Promise((resolve) => {
    for (const kind of ["put", "delete"]) {
      watcher.on(kind, (kv, previous) => {
        events.push([kind, kv, previous && previous.value]);
        if (events.length === count) resolve(events);
      });
    }
  });
}

async function watches() {
  const begin = Number((await client.put("w/a").value("1")).header.revision);
  const from = (revision) =>
    client.watch().prefix("w/").withPreviousKV().startRevision(String(revision)).create();
  const watcher = await from(begin + 1);
  const live = seen(watcher, 3);
  await client.put("w/a").value("2");
  await client.put("w/b").value("1");
  await client.delete().key("w/a");
  tell("watch", await live);
  await watcher.cancel();
  const past = await from(begin);
  tell("the past", await seen(past, 4));
  await past.cancel();
  await attempt("compact", () => client.kv.compact({ revision: String(begin + 2), physical: true }));
  await attempt("compact again", () => client.kv.compact({ revision: String(begin + 2) }));
  await attempt("get compacted", () => client.get("w/a").revision(begin).string());
}

async function cluster() {
  const members = await client.cluster.memberList({});
  tell("members", members.members.map((member) => member.name).sort());
  const status = await client.maintenance.status();
  tell("status", [status.leader !== "0", status.raftIndex !== "0", status.errors]);
}

async function loss() {
  const watcher = await client.watch().prefix("loss/").create();
  const heard = new Set();
  const all = new Promise((resolve) => {
    watcher.on("put", (kv) => heard.add(kv.key.toString()).size === LOSS_COUNT && resolve());
  });
  const lease = client.lease(20);
  await lease.put("kept").value("1");
  for (let at = 0; at < LOSS_COUNT; at++) {
    if (at === LOSS_COUNT / 3) await order("kill");
    if (at === (2 * LOSS_COUNT) / 3) await order("start");
    await keepTrying(() => client.put(`loss/${String(at).padStart(2, "0")}`).value("x"));
  }
  await all;
  tell("heard", [...heard]);
  tell("kept", await keepTrying(() => client.get("kept").string()));
  await lease.revoke();
  await watcher.cancel();
}

async function main() {
  for (const isLast of [false, true]) {
    await keepTrying(() => client.delete().all());
    base = Number((await client.put("begin").value("x")).header.revision);
    for (const part of [keys, transactions, leases, locks, elections, watches, cluster]) {
      await part();
    }
    if (!isLast) await loss();
  }
  client.close();
  say(["end", null]);
  process.exit(0);
}

main();
