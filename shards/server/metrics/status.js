// Polls /status.json (status_history.h) every second and draws it. Text reaches the page only as text nodes.
'use strict';

const POLL_MS = 1000, TIMEOUT_MS = 5000, HISTORY_MS = 600e3, SLOTS = 16384;
const [BLUE, ORANGE, GREEN, PURPLE, RED, GREY] = ['#2f74d0', '#e08a1e', '#2e9e6b', '#9a5fd0', '#d23b3b', '#8a94a1'];
const UNEVEN = 1.5; // a shard with this multiple of the mean load stands out
const SLOW_S = 0.1; // a wait or a command that takes this many seconds stands out
const STARVED = 0.1; // a shard that waits for a CPU for this share of the time stands out
const SILENT_S = 3; // a replica acknowledges every second, so one that has not for this long does not answer
const IDLE_RATE = 10; // commands/s of the busiest shard below which imbalance means nothing

// ---- formatting

const scaled = (steps, zero) => value => {
  if (!Number.isFinite(value)) return '–';
  if (value === 0) return zero;
  const [size, unit] = steps.findLast(([size]) => Number((value / size).toPrecision(3)) >= 1) ?? steps[0];
  return Number((value / size).toPrecision(3)) + unit;
};
const count = scaled([[1, ''], [1e3, 'k'], [1e6, 'M'], [1e9, 'G']], '0');
const rate = value => count(value >= 1 ? Math.round(value) : value && Number(value.toPrecision(1)));
const bytes = scaled([[1, ' B'], [2 ** 10, ' KiB'], [2 ** 20, ' MiB'], [2 ** 30, ' GiB'], [2 ** 40, ' TiB']], '0 B');
const latency = scaled([[1e-9, ' ns'], [1e-6, ' µs'], [1e-3, ' ms'], [1, ' s']], '0 s');
const percent = value => Number.isFinite(value) ? Number((value * 100).toFixed(value < 0.1 || value > 0.99 ? 1 : 0)) + '%' : '–';
const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? '' : 's'}`;

// In the two largest units, such as "1 min 4 s".
function duration(seconds) {
  const units = [[86400, 'd'], [3600, 'h'], [60, 'min'], [1, 's']], whole = Math.max(0, Math.round(seconds));
  const parts = units.map(([size, unit], i) => [Math.floor(whole % (units[i - 1]?.[0] ?? Infinity) / size), unit]);
  const first = parts.findIndex(([number]) => number);
  return first < 0 ? '0 s' : parts.slice(first, first + 2).filter(([number]) => number).flat().join(' ');
}

function element(tag, className, ...children) {
  const node = Object.assign(document.createElement(tag), {className});
  node.append(...children);
  return node;
}

// A headline or a cell is text, or {bad: text} if it reports a problem.
const flag = (text, isBad) => isBad ? {bad: text} : text;
const flagged = (tag, value) => element(tag, value.bad ? 'bad' : '', value.bad ?? value);

function bar(share) {
  const node = Object.assign(element('div', 'bar'), {title: percent(share)});
  node.style.width = `${100 * (share || 0)}%`;
  return node;
}

// ---- the data

const NEAR_LIMIT = 0.9, DATABASE_ROWS = 8;

// The server's state, and its samples in the chosen time range.
class View {
  constructor(status, history, rangeMs) {
    Object.assign(this, status, {rangeMs, samples: history.filter(({t}) => t >= status.now - rangeMs - POLL_MS)});
    this.complete = this.samples.filter(sample => sample.seconds);
    this.last = history.findLast(sample => sample.seconds) ?? {};
    this.isBehind = status.now - this.last.t > 3 * POLL_MS;
    // The first sample after a stall has the rates for all of it.
    for (let i = this.samples.length - 2; i >= 0; i--)
      if (!this.samples[i].seconds) this.samples[i] = {...this.samples[i + 1], ...this.samples[i]};
  }

  total(read) { return Math.round(this.complete.reduce((sum, sample) => sum + (read(sample) ?? 0) * sample.seconds, 0)); }

  // [name, total] for the members of `calls` or `codes`, the largest first.
  top(member, read) {
    const names = new Set(this.complete.flatMap(sample => Object.keys(sample[member])));
    return [...names].map(name => [name, this.total(sample => read(sample, name))]).filter(([, total]) => total).sort((a, b) => b[1] - a[1]);
  }

  // The lines such as "slave0:ip=…,port=…", as objects. `number` is the one in the line's name.
  records(name) {
    return Object.entries(this.lines).filter(([key]) => key.replace(/\d+$/, '') === name)
      .map(([key, text]) => ({number: key.slice(name.length), ...Object.fromEntries(text.split(',').map(pair => pair.split('=')))}));
  }
}

const commandName = name => name.replace('|', ' ').toUpperCase();
const callRate = (sample, name) => sample.calls && (sample.calls[name]?.[0] ?? 0);
const codeRate = (sample, name) => sample.codes && (sample.codes[name] ?? 0);
const hitRatio = ({hits, misses}) => hits + misses ? hits / (hits + misses) : undefined;

// ---- cards: `read` returns nothing to hide the card, or else a headline with
//   lines  [label, colour, the name of a sample's member or a function of the sample]
//   bars   one value per shard, with `mean`
//   rows   the cells of a table, with an optional `head`, and a `note` above it

function readErrors(view) {
  const codes = view.top('codes', codeRate).slice(0, 5), [first] = Object.entries(view.last.codes ?? {}).sort((a, b) => b[1] - a[1]);
  return codes.length && {
    headline: first[1] ? `${rate(view.last.errors)}/s, mostly ${first[0]}` : `${count(view.total(s => s.errors))} in the last ${duration(view.rangeMs / 1000)}`,
    lines: codes.map(([code, total], i) => [`${code}: ${count(total)}`, [RED, ORANGE, PURPLE, BLUE, GREY][i], s => codeRate(s, code)]),
  };
}

function readSlowest(view) {
  const rows = view.top('calls', callRate).map(([name, calls]) => {
    const seen = view.complete.filter(sample => sample.calls[name]);
    const seconds = seen.reduce((sum, sample) => sum + sample.calls[name][0] * sample.calls[name][1] * sample.seconds, 0);
    return [commandName(name), Math.max(...seen.map(sample => sample.calls[name][2])), seconds / calls, calls];
  }).sort((a, b) => b[1] - a[1]).slice(0, 6);
  return rows.length && {head: ['', 'longest', 'mean', 'calls'], rows: rows.map(([name, longest, mean, calls]) =>
    [name, flag(latency(longest), longest >= SLOW_S), latency(mean), count(calls)])};
}

// The line of all other users is left out while there are none.
function readUsers(view) {
  const users = view.records('user').filter(user => user.name !== '(others)' || user.total_connections_received > 0 || user.connected_clients > 0)
    .sort((a, b) => b.total_cpu_usec_rate - a.total_cpu_usec_rate).slice(0, 6);
  return users.length && {head: ['', 'clients', 'calls/s', 'CPU', 'B/s in', 'out'], rows: users.map(user => [
    user.name, count(+user.connected_clients), rate(+user.total_commands_processed_rate), percent(user.total_cpu_usec_rate / 1e6),
    rate(+user.total_net_input_bytes_rate), rate(+user.total_net_output_bytes_rate)])};
}

function readShards({shards}) {
  const bars = shards.map(([commands]) => commands), mean = bars.reduce((a, b) => a + b) / bars.length, most = Math.max(...bars);
  const busiest = bars.indexOf(most), isIdle = most < IDLE_RATE;
  return bars.length > 1 && {
    headline: isIdle ? 'nearly idle' : `shard ${busiest}: ${(most / mean).toFixed(1)}× the mean`,
    bars, mean, colors: bars.map(value => !isIdle && value >= UNEVEN * mean ? ORANGE : BLUE),
  };
}

// A shard waits for a CPU while other threads have it, or while the container's quota is used up.
function readCpu({shards, last}) {
  const loads = shards.map(([, cpu]) => cpu), most = Math.max(...loads), isStarved = last.cpu_wait >= STARVED;
  const use = shards.length === 1 ? percent(last.cpu) :
    `shard ${loads.indexOf(most)}: ${percent(most)}, mean ${percent(loads.reduce((a, b) => a + b) / loads.length)}`;
  return {
    headline: flag(use + (isStarved ? `; waits for a CPU ${percent(last.cpu_wait)} of the time` : ''), isStarved),
    lines: [...shards.length === 1 ? [['the shard', BLUE, 'cpu']] : [['busiest shard', ORANGE, 'cpu_max'], ['mean', BLUE, 'cpu']],
      ['waiting for a CPU or throttled', RED, 'cpu_wait']],
  };
}

function readPersistence({lines}) {
  const state = (status, running) => lines[status] !== 'ok' ? {bad: 'failed'} : lines[running] === '1' ? 'running' : 'ok';
  const hasAof = lines.aof_enabled === '1', snapshot = state('rdb_last_bgsave_status', 'rdb_bgsave_in_progress');
  const hasSnapshots = lines.aof_enabled && (lines.save_points > 0 || lines.rdb_saves > 0 || snapshot !== 'ok');
  return (hasAof || hasSnapshots) && {rows: [
    ...hasSnapshots ? [
      ['Snapshot', snapshot],
      ['Since the last one', `${plural(Number(lines.rdb_changes_since_last_save), 'change')} in ${duration(lines.server_time_usec / 1e6 - lines.rdb_last_save_time)}`],
    ] : [],
    ...hasAof ? [
      ['AOF', lines.aof_last_write_status === 'ok' ? bytes(Number(lines.aof_current_size)) : {bad: 'cannot be written'}],
      ['AOF rewrite', state('aof_last_bgrewrite_status', 'aof_rewrite_in_progress')],
    ] : [],
    ...lines.aof_pending_io_ms >= 1000 ? [['Waiting for the disk', {bad: duration(lines.aof_pending_io_ms / 1000)}]] : [],
  ]};
}

function readFlash({lines}) {
  const number = name => Number(lines[`flash_${name}`]);
  return lines.flash_capacity_bytes && {rows: [
    ['State', flag(lines.flash_status.replace('-', ' '), ['stalled', 'write-error', 'unreadable'].includes(lines.flash_status))],
    ['Space', `${bytes(number('live_bytes'))} of ${bytes(number('capacity_bytes'))}`],
    ['Keys on flash', count(number('keys'))],
    ...number('unreadable_keys') ? [['Unreadable', {bad: plural(number('unreadable_keys'), 'key')}]] : [],
    ['p99 of all reads', latency(number('read_latency_p99_us') / 1e6)],
    ['Write amplification', lines.flash_write_amplification],
    ['Written per day', bytes(number('written_bytes_per_day'))],
  ]};
}

// The saving is negative while a dictionary has few values.
function readCompression({lines, last}) {
  const number = name => Number(lines[`compression_${name}`]);
  return lines.compression_values && {rows: [
    ['State', number('enabled') ? 'on' : 'off'],
    ['Memory saved', bytes(Math.max(0, number('saved_bytes')))],
    ['Values', count(number('values')) + (number('values') ? `, at ${percent(number('ratio'))} of their size` : '')],
    ['Dictionaries', count(number('dictionaries'))],
    ['Reads of compressed values', `${rate(last.compression_hits)}/s`],
    ['Compressing', `${percent(last.compressing)} of a CPU`],
    ['Expanding', `${percent(last.expanding)} of a CPU`],
  ]};
}

// A cache is meant to be full, so only a database that evicts nothing counts as near its limit, unless its values are moving to flash.
const isNearLimit = ({used_memory: used, maxmemory, maxmemory_policy: policy, flash_bytes: flash, flash_share: share}) =>
  maxmemory > 0 && used > NEAR_LIMIT * maxmemory && policy === 'noeviction' && !(flash > 0 && flash < NEAR_LIMIT * share);

// The largest databases, after those that are near their limits. Hits and evictions count since the statistics were reset.
function readDatabases(view) {
  const all = view.records('dbstat_db').sort((a, b) => isNearLimit(b) - isNearLimit(a) || b.used_memory - a.used_memory);
  const usage = (used, limit) => bytes(Number(used)) + (limit > 0 ? ` of ${bytes(Number(limit))}` : '');
  const hasFlash = all.some(db => db.flash_bytes !== undefined);
  const rows = all.slice(0, DATABASE_ROWS).sort((a, b) => a.number - b.number).map(db => {
    const ratio = hitRatio({hits: Number(db.keyspace_hits), misses: Number(db.keyspace_misses)});
    const flash = hasFlash ? [usage(db.flash_bytes, db.flash_share)] : [];
    return [`db${db.number}`, flag(usage(db.used_memory, db.maxmemory), isNearLimit(db)), ...flash, count(Number(db.keys)), ratio === undefined ? '' : percent(ratio), count(Number(db.evicted_keys))];
  });
  return all.some(db => db.number > 0 || db.maxmemory > 0) && {
    head: [all.length > rows.length ? `${rows.length} of ${all.length}` : '', ...hasFlash ? ['RAM', 'flash'] : ['memory'], 'keys', 'hits', 'evicted'], rows};
}

const hasLimitedDatabase = ({lines}) => Object.keys(lines).some(key => key.startsWith('dbstat_db') && !lines[key].includes(',maxmemory=0,'));
const fullDatabases = view => view.records('dbstat_db').filter(db => db.maxmemory > 0 && Number(db.used_memory) > db.maxmemory && !db.maxmemory_policy.startsWith('allkeys'))
  .slice(0, DATABASE_ROWS).map(db => `Database ${db.number} has ${bytes(Number(db.used_memory))} of ${bytes(Number(db.maxmemory))}, under ${db.maxmemory_policy}. `).join('');

// The latest result of MEMORY PREFIXES. A bar shows each group's share of the memory.
function readPrefixes({prefixes}) {
  if (!prefixes) return;
  const {latest, age, running} = prefixes, progress = running ? `A report is running: ${prefixes.percent}% done.` : '';
  if (!latest) return {note: progress || 'Run MEMORY PREFIXES to see the largest groups of keys here.', rows: []};
  const {total, rest, groups, db} = latest, hasFlash = total['flash-bytes'] > 0;
  const row = (name, group) => [name, bar(group.bytes / total.bytes), bytes(group.bytes), ...hasFlash ? [bytes(group['flash-bytes'])] : [],
    count(group.keys), percent(group['no-ttl-bytes'] / group.bytes), percent(group['idle-bytes'] / group.bytes)];
  return {
    note: `${db === undefined ? 'All databases' : `Database ${db}`}, ${duration(age)} ago: ${bytes(total.bytes)} in ${plural(total.keys, 'key')}. ${progress}`,
    head: ['', '', 'RAM', ...hasFlash ? ['flash'] : [], 'keys', 'no TTL', `unused for ${duration(latest['idle-seconds'])}`],
    rows: [...groups.map(group => row((group.db === db ? '' : `db ${group.db}: `) + group.pattern, group)), ...rest.keys ? [row('all other keys', rest)] : []],
  };
}

// Whether a failover is possible: for a data node's own primary, or for each one that a sentinel monitors.
function forecasts(view) {
  const {failover_possible: possible, failover_refusal: refusal} = view.lines;
  return [...possible ? [{refusal}] : [], ...view.records('failover')]
    .map(({name, refusal}) => ({subject: name ? `Failover of ${name}` : 'Failover', refusal}));
}

function readReplication(view) {
  const {lines} = view, link = lines.master_link_status === 'up' ? `up, last data ${duration(lines.master_last_io_seconds_ago)} ago` :
    lines.master_sync_in_progress === '1' ? 'syncing' : {bad: 'down'};
  const rows = [
    ...lines.master_host ? [[`Primary ${lines.master_host}:${lines.master_port}`, link]] : [],
    ...view.records('slave').map(({ip, port, state, offset, lag}) => [`Replica ${ip}:${port}`,
      state !== 'online' ? 'syncing' : lag >= SILENT_S ? {bad: `no answer for ${duration(lag)}`} :
        `lag ${bytes(Math.max(0, lines.master_repl_offset - offset))}, ${duration(lag)}`]),
    ...view.records('master').map(({name, address, status}) => [`${name} ${address}`, flag(status, status !== 'ok')]),
    ...forecasts(view).map(({subject, refusal}) => [subject, refusal ? {bad: 'would not succeed'} : 'possible']),
  ];
  return rows.length && {rows};
}

function readCluster(view) {
  const {cluster_state: state, cluster_slots_ok: served} = view.lines;
  return state && {rows: [
    ['State', state === 'ok' && !view.problems.some(({id}) => ['cluster-down', 'config-stuck'].includes(id)) ? 'up' : {bad: 'down'}],
    ['Slots served', flag(`${served} of ${SLOTS}`, served < SLOTS)],
    ...view.records('slot_owner').map(({node, myself, slots}) => [myself === '1' ? 'This node' : node, `${slots} slots`]),
  ]};
}

const CARDS = {
  throughput: {title: 'Throughput', format: count, read: view => ({
    headline: `${rate(view.last.commands)} commands/s`,
    lines: [['all', BLUE, 'commands'], ...view.top('calls', callRate).slice(0, 3).map(([name], i) =>
      [commandName(name), [ORANGE, GREEN, PURPLE][i], s => callRate(s, name)])],
  })},
  latency: {title: 'Latency', format: latency, isLog: true, isLive: true, read({samples}) {
    const longest = Math.max(...samples.slice(-5).flatMap(s => [s.wait_max, s.wait_disk ?? 0]));
    return samples.length && {
      headline: flag(`waits of up to ${latency(longest)}`, longest >= SLOW_S),
      lines: [['longest wait for a shard', ORANGE, 'wait_max'], ['mean wait', BLUE, 'wait'], ['p99 run time', GREEN, 'p99'],
        ...samples.some(s => s.wait_disk) ? [['writes waiting for the disk', RED, 'wait_disk']] : []],
    };
  }},
  errors: {title: 'Errors by code', format: count, read: readErrors},
  slowest: {title: 'Slowest commands', read: readSlowest},
  shards: {title: 'Commands per second by shard', format: count, read: readShards},
  cpu: {title: 'CPU', format: percent, max: 1, read: readCpu},
  memory: {title: 'Memory', format: bytes, isBinary: true, read: ({last: {used, maxmemory}, problems}) => ({
    headline: flag(bytes(used) + (maxmemory ? ` of ${bytes(maxmemory)}` : ', no limit'), problems.some(({id}) => id === 'out-of-memory')),
    lines: [['used', BLUE, 'used'], ['resident', ORANGE, 'resident'], ...maxmemory ? [['maxmemory', RED, s => s.maxmemory || undefined]] : []],
  })},
  databases: {title: 'Databases', read: readDatabases},
  connections: {title: 'Connections', format: count, isWhole: true, read: view => ({
    headline: `${plural(view.last.clients, 'client')}, ${rate(view.last.accepted)} new/s`,
    lines: [['clients', BLUE, 'clients'], ['blocked', PURPLE, 'blocked'], ['new/s', GREEN, 'accepted'],
      ...view.total(s => s.rejected) ? [['refused/s', RED, 'rejected']] : []],
  })},
  traffic: {title: 'Traffic', format: value => `${bytes(value)}/s`, isBinary: true, read: ({last}) => ({
    headline: `${bytes(Math.round(last.received))}/s in, ${bytes(Math.round(last.sent))}/s out`,
    lines: [['from clients', BLUE, 'received'], ['to clients', ORANGE, 'sent']],
  })},
  users: {title: 'Busiest users', read: readUsers},
  hits: {title: 'Hit ratio', format: percent, max: 1, read: view => view.total(s => s.hits + s.misses) && {
    headline: view.last.hits + view.last.misses ? `${percent(hitRatio(view.last))} of reads` : 'no reads now',
    lines: [['reads that found their key', BLUE, hitRatio]],
  }},
  tiers: {title: 'Hits in RAM and on flash', format: count, read: ({lines, last}) => lines.flash_capacity_bytes && {
    headline: `${rate(last.flash_hits)}/s on flash` + (last.flash_fetches ? `, ${latency(last.flash_fetch_us / last.flash_fetches / 1e6)} per read` : ''),
    lines: [['RAM', BLUE, s => s.hits && Math.max(0, s.hits - s.flash_hits)], ['flash', ORANGE, 'flash_hits']],
  }},
  flash: {title: 'Flash', read: readFlash},
  compression: {title: 'Compression', read: readCompression},
  evictions: {title: 'Evictions', format: count, read: view => view.total(s => s.evictions) && {
    headline: `${rate(view.last.evictions)} keys/s`, lines: [[hasLimitedDatabase(view) ? 'all databases' : view.lines.maxmemory_policy, BLUE, 'evictions']],
  }},
  stops: {title: 'Global stops', format: percent, read: view => view.total(s => s.stops) && {
    headline: `${rate(view.last.stops)}/s, ${percent(view.last.stopped)} of the time`, lines: [['time with all shards stopped', BLUE, 'stopped']],
  }},
  persistence: {title: 'Persistence', read: readPersistence},
  replication: {title: 'Replication', read: readReplication},
  cluster: {title: 'Cluster', read: readCluster},
  prefixes: {title: 'Memory by key prefix', read: readPrefixes},
};

// ---- drawing

// A value between two gaps has no line, so it needs a dot.
const isAlone = ({dataset, dataIndex: i}) => [i - 1, i + 1].every(n => !Number.isFinite(dataset?.data[n]?.y));

// The y axis counts in `card.unit`, so that ticks are round numbers of KiB or MiB.
function createChart(card, isBars) {
  const canvas = element('canvas', ''), format = value => card.format(value * card.unit);
  const age = seconds => seconds < -0.5 ? `−${duration(-seconds)}` : 'now';
  card.section.append(element('p', ''), element('div', 'plot', canvas), element('ul', ''));
  return new Chart(canvas, {
    type: isBars ? 'bar' : 'line',
    options: {
      animation: false,
      maintainAspectRatio: false,
      interaction: {mode: 'index', intersect: false},
      elements: {point: {radius: context => !isBars && isAlone(context) ? 1.5 : 0}, line: {borderWidth: 1.5}},
      plugins: {
        legend: {display: false},
        tooltip: {callbacks: {
          title: ([item]) => isBars ? `shard ${item.label}` : age(item.parsed.x),
          label: item => `${item.dataset.label.split(':')[0]}: ${format(item.parsed.y ?? NaN)}`,
        }},
      },
      scales: {
        x: {grid: {display: false}, ...isBars ? {ticks: {maxRotation: 0, maxTicksLimit: 8}} : {type: 'linear', max: 0, ticks: {count: 3, callback: age}}},
        y: card.isLog ? {
          type: 'logarithmic', ticks: {callback: format, autoSkip: false},
          afterDataLimits: axis => Object.assign(axis, {min: 10 ** Math.floor(Math.log10(axis.min)), max: 10 ** Math.ceil(Math.log10(axis.max))}),
          afterBuildTicks(axis) {
            const top = Math.round(Math.log10(axis.max)), decades = top - Math.round(Math.log10(axis.min)), step = Math.ceil(decades / 5) || 1;
            axis.ticks = Array.from({length: Math.floor(decades / step) + 1}, (_, i) => ({value: 10 ** (top - i * step)})).reverse();
          },
        } : {min: 0, max: card.max, suggestedMax: isBars ? IDLE_RATE : undefined, ticks: {maxTicksLimit: 5, precision: card.isWhole ? 0 : undefined, callback: format}},
      },
    },
  });
}

function drawChart(card, view, {headline, lines, bars, mean, colors}) {
  const chart = card.chart ??= createChart(Object.assign(card, {unit: 1}), Boolean(bars));
  const dataset = (label, color, data) => ({label, data, borderColor: color, backgroundColor: color, clip: {left: 0, top: 2, right: 2, bottom: 2}});
  if (bars) {
    chart.data.labels = bars.map((_, shard) => shard);
    chart.data.datasets = [{...dataset('commands/s', BLUE, bars), backgroundColor: colors, order: 1, categoryPercentage: 0.9},
      {...dataset('mean', GREY, bars.map(() => mean)), type: 'line', borderDash: [4, 3]}];
  } else {
    const series = lines.map(([, , read]) => view.samples.map(sample => (read.call ? read(sample) : sample[read]) ?? null));
    if (card.isBinary) card.unit = 1024 ** Math.floor(Math.log2(Math.max(1, ...series.flat())) / 10);
    chart.options.scales.x.min = -Math.min(view.rangeMs, Math.ceil(view.now / 10e3) * 10e3) / 1000; // a young server fills it too
    chart.data.datasets = lines.map(([label, color], i) => dataset(label, color, series[i].map((y, n) =>
      ({x: (view.samples[n].t - view.samples.at(-1).t) / 1000, y: y === null || card.isLog && !y ? null : y / card.unit}))));
  }
  chart.update();
  card.section.querySelector('p').replaceChildren(flagged('span', headline));
  card.section.querySelector('ul').replaceChildren(...chart.data.datasets.map(({label, borderColor}) => {
    const item = element('li', '', label);
    item.style.setProperty('--line', borderColor);
    return item;
  }));
}

function drawTable(card, {note, head, rows}) {
  if (note) (card.note ??= card.section.appendChild(element('p', 'note'))).textContent = note;
  const table = card.table ??= card.section.appendChild(element('div', 'rows')).appendChild(element('table', ''));
  const row = (tag, cells) => element('tr', '', ...cells.map(cell => flagged(tag, cell)));
  table.replaceChildren(...head ? [row('th', head)] : [], ...rows.map(cells => row('td', cells)));
}

// ---- the banner

function stuckShards({stuck}) {
  const shards = Object.keys(stuck), names = shards.length > 4 ? `${shards.length} shards` : `Shard${shards.length > 1 ? 's' : ''} ${shards.join(', ')}`;
  return shards.length ? `${names} ${shards.length > 1 ? 'have' : 'has'} not responded for ${duration(Math.max(...Object.values(stuck)))}. ` : '';
}

const DISK_ADVICE = 'Check the disk and its free space; the log has the error.';
const pauseEnd = ({lines}) => `CLIENT PAUSE ends in ${duration(lines.pause_left_ms / 1000)}`;
const linkAdvice = ({lines}) => `The primary is ${lines.master_host}:${lines.master_port}` +
  (lines.master_link_down_since_seconds > 0 ? `, lost ${duration(lines.master_link_down_since_seconds)} ago` : '') + '. INFO replication has the last error.';

function missingReplicas(view) {
  const {lines} = view, replicas = view.records('slave');
  const settings = [
    ['min-replicas-to-write', lines.min_replicas_to_write, lines.min_slaves_good_slaves, `answered within ${duration(lines.min_replicas_max_lag)}`],
    ['min-replicas-to-ack', lines.repl_acks_needed, lines.repl_acking_replicas, 'acknowledging in time'],
  ].filter(([, needed, good]) => Number(good) < Number(needed));
  return ['Writes get NOREPLICAS.',
    ...settings.map(([name, needed, good, test]) => `${name} needs ${plural(Number(needed), 'replica')}; ${test}: ${good}.`),
    `Connected: ${plural(replicas.length, 'replica')}.`,
    ...replicas.filter(({lag}) => lag >= SILENT_S).map(({ip, port, lag}) => `${ip}:${port} has not answered for ${duration(lag)}.`)].join(' ');
}

function refusedConnections({last: {clients, connections}, lines: {maxclients, maxclients_reserved: reserved, connected_priority_clients: priority}}) {
  const links = connections > clients ? ` and ${plural(connections - clients, 'replication link')}` : '';
  const kept = reserved > 0 ? `, of which ${reserved} are reserved for priority-subnets` : '';
  const use = `${plural(clients, 'client')}${links} connected; maxclients is ${maxclients}${kept}.`;
  return connections + Math.max(reserved - priority, 0) >= maxclients ? `The limit is reached: ${use}` :
    `${use} Either that limit was reached for a moment, or protected mode refuses clients on other hosts, which it does until a password is set.`;
}

// What follows the server's text for a problem.
const DETAILS = {
  'loading': ({lines}) => (lines.loading_loaded_perc > 0 ? `${percent(lines.loading_loaded_perc / 100)} done, about ${duration(lines.loading_eta_seconds)} left. ` : '') +
    'Commands get LOADING.',
  'aof-error': () => `Writes get MISCONF. ${DISK_ADVICE}`,
  'snapshot-error': () => `Writes get MISCONF until BGSAVE succeeds. ${DISK_ADVICE}`,
  'replica-aof-error': () => `This replica serves old data and is not promoted. ${DISK_ADVICE}`,
  'config-error': () => `Make the file and its directory writable. ${DISK_ADVICE}`,
  'disk-stuck': view => `${stuckShards(view)}One file operation has taken over a second. Check the disk and what else uses it.`,
  'flash-stalled': view => `${stuckShards(view)}Commands that need a cold value wait or get IOERR. Check the device.`,
  'flash-write-error': () => `Values stay in RAM, and maxmemory-policy applies. ${DISK_ADVICE}`,
  'flash-read-error': () => 'Commands that need them get IOERR. Check the device; fail over, or restart from the AOF or a snapshot.',
  'flash-unreadable': () => 'The log names the key. Delete or overwrite it, and check the device.',
  'config-stuck': () => 'This node counts as down until it is saved. Check the disk and what else uses it.',
  'writes-stuck': view => `${stuckShards(view)}There has been no progress for 3 seconds or more; the log says since when.`,
  'superseded': () => 'It serves no data until a replica has been promoted in its place. If none is, failover_refusal in INFO has the reason.',
  'diverged': () => 'It needs a full sync; the log has the cause. If replication has stopped, repeat REPLICAOF or CLUSTER REPLICATE.',
  'shutting-down': () => 'Writes wait while replicas catch up and the data is saved. SHUTDOWN ABORT cancels it, unless a replica is replacing this primary.',
  'script-stuck': view => `${stuckShards(view)}SCRIPT KILL or FUNCTION KILL ends a script that has not written.`,
  'shard-stuck': view => `${stuckShards(view)}If a command is the cause, SLOWLOG GET names it once it has ended.`,
  'syncing': view => view.lines.master_host ? `This replica does not have its primary's data yet. ${linkAdvice(view)}` : '',
  'link-down': view => `Commands get MASTERDOWN. ${view.lines.master_host ? linkAdvice(view) : ''}`,
  'indexing': () => 'Queries wait or get LOADING; other commands work. FT.INFO gives the percentage.',
  'stale': linkAdvice,
  'cluster-down': ({lines}) => (lines.cluster_slots_ok < SLOTS ? `${lines.cluster_slots_ok} of ${SLOTS} slots are served. ` : '') +
    'Commands get CLUSTERDOWN; see CLUSTER NODES.',
  'out-of-memory': ({last, lines}) => `${hasLimitedDatabase({lines}) ? 'This concerns the databases without a limit of their own. ' : ''}` +
    `${bytes(last.used)} of ${bytes(last.maxmemory)} in use${hasLimitedDatabase({lines}) ? ', db-maxmemory may reserve the rest' : ''}, and maxmemory-policy ${lines.maxmemory_policy} ` +
    `frees nothing. Raise ${lines.flash_status === 'full' ? 'flash-size or ' : ''}maxmemory, delete keys or change the policy.`,
  'database-full': view => `${fullDatabases(view)}Raise its db-maxmemory, or delete keys.`,
  'too-few-replicas': missingReplicas,
  'paused': view => `${pauseEnd(view)}.`,
  'writes-paused': view => `${pauseEnd(view)}, or with CLIENT UNPAUSE.`,
  'writes-wait': () => 'They wait for the disk, for replicas, or for a failover or shutdown to end.',
  'refusing-connections': refusedConnections,
};
const WARNINGS = ['stale', 'writes-wait'];

let address = location.host;

// A refused failover is a warning below the problems. It does not change the state, because clients do not notice it.
function showProblems(problems, detail, refusals = []) {
  const severity = ({id}) => WARNINGS.includes(id) ? 'warn' : 'bad', [first] = problems;
  const state = first ? first.id.replaceAll('-', ' ').replace('aof', 'AOF') : 'ready';
  Object.assign(document.getElementById('state'), {textContent: state, className: first ? severity(first) : ''});
  document.querySelector('h1').textContent = address;
  document.title = `${first ? `⚠ ${state} · ` : ''}${address} · Basalt`;
  const banner = document.getElementById('banner'), entries = problems.map(problem =>
    element('p', severity(problem), element('strong', '', problem.text[0].toUpperCase() + problem.text.slice(1)), detail(problem.id) ?? ''));
  entries.push(...refusals.map(({subject, refusal}) => element('p', 'warn', element('strong', '', `${subject} would not succeed`), refusal)));
  if (entries.map(entry => entry.textContent).join('') !== banner.textContent) banner.replaceChildren(...entries); // keeps a selection
}

// ---- polling

let latest = null, samples = [], answeredAt = null, isReachable = true;

function drawServer(view) {
  const {lines, last} = view, role = {master: 'primary', slave: 'replica'}[lines.role];
  address = view.host + (lines.tcp_port > 0 ? `:${lines.tcp_port}` : '');
  document.getElementById('server').textContent = !lines.basalt_version ? '' : [
    `Basalt ${lines.basalt_version}`, role ?? lines.redis_mode, plural(view.shards.length, 'shard'), role && last.seconds && plural(last.keys, 'key'),
    `up ${duration(view.now / 1000)}`,
  ].filter(Boolean).map(part => part.replaceAll(' ', '\xa0')).join('\xa0· ');
  for (const card of Object.values(CARDS)) {
    const content = (last.seconds || card.isLive) && card.read(view);
    card.section.hidden = !content;
    card.section.className = !isReachable || view.isBehind && !card.isLive ? 'stale' : '';
    if (content) content.rows ? drawTable(card, content) : drawChart(card, view, content);
  }
}

function draw() {
  const minutes = location.hash === '#10' ? 10 : 2, view = latest && new View(latest, samples, minutes * 60e3);
  for (const link of document.querySelectorAll('nav a')) link.className = link.hash === `#${minutes}` ? 'chosen' : '';
  if (view) drawServer(view);
  if (isReachable) return showProblems(latest?.problems ?? [], id => DETAILS[id]?.(view), view ? forecasts(view).filter(({refusal}) => refusal) : []);
  showProblems([{id: 'unreachable', text: 'the server cannot be reached'}],
    () => answeredAt && `It last answered at ${answeredAt.toLocaleTimeString()}; the figures are from then. The page keeps trying.`);
}

async function fetchStatus(after) {
  const response = await fetch(`status.json?after=${after}`, {signal: AbortSignal.timeout(TIMEOUT_MS)});
  return response.ok ? response.json() : Promise.reject();
}

async function poll() {
  try {
    let status = await fetchStatus(samples.at(-1)?.t ?? 0);
    if (latest && status.started !== latest.started) [status, samples] = [await fetchStatus(0), []];
    samples = [...samples, ...status.samples].filter(({t}) => t >= status.now - HISTORY_MS);
    [latest, answeredAt, isReachable] = [status, new Date(), true];
  } catch {
    isReachable = false;
  }
  setTimeout(poll, POLL_MS);
  draw();
}

Chart.defaults.color = '#78828f'; // readable on light and dark
Chart.defaults.borderColor = '#8883';
for (const [id, card] of Object.entries(CARDS))
  card.section = document.querySelector('main').appendChild(Object.assign(element('section', '', element('h2', '', card.title)), {id, hidden: true}));
addEventListener('hashchange', draw);
poll();
