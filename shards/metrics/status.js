// Polls /metrics every second and shows the last two minutes. Rates are differences between two polls.
'use strict';

const POLL_MS = 1000, TIMEOUT_MS = 5000, HISTORY_S = 120, SLOTS = 16384;
const COLORS = ['#2f74d0', '#e08a1e', '#c62828'];

// One response of /metrics.
class Scrape {
  constructor(text) {
    this.series = new Map();
    this.atMs = performance.now();
    for (const [, name, labels, value] of text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
      const pairs = [...(labels ?? '').matchAll(/(\w+)="([^"]*)"/g)].map(pair => pair.slice(1));
      if (!this.series.has(name)) this.series.set(name, []);
      this.series.get(name).push({...Object.fromEntries(pairs), value: Number(value)});
    }
  }

  all(name) { return this.series.get(name) ?? []; }
  sum(name) { return this.all(name).reduce((total, sample) => total + sample.value, 0); }
}

// The change between two scrapes. A counter that was reset counts as unchanged.
class Interval {
  constructor(before, now) { Object.assign(this, {before, now, seconds: (now.atMs - before.atMs) / 1000}); }

  rate(name) { return Math.max(0, this.now.sum(name) - this.before.sum(name)) / this.seconds; }

  // A map from each value of the label to its rate, in the order of the scrape.
  ratesBy(name, label) {
    const rates = new Map();
    for (const [scrape, sign] of [[this.now, 1], [this.before, -1]])
      for (const sample of scrape.all(name)) rates.set(sample[label], (rates.get(sample[label]) ?? 0) + sign * sample.value);
    return new Map([...rates].map(([key, change]) => [key, Math.max(0, change) / this.seconds]));
  }

  // Interpolates within the bucket, as Prometheus does. Null without commands.
  latency(quantile) {
    const buckets = this.ratesBy('basalt_command_duration_seconds_bucket', 'le'), wanted = quantile * buckets.get('+Inf');
    let low = 0, below = 0;
    for (const [bound, count] of wanted > 0 ? buckets : []) {
      if (count >= wanted) return bound === '+Inf' ? low : low + (bound - low) * (wanted - below) / (count - below);
      [low, below] = [Number(bound), count];
    }
    return null;
  }
}

// ---- formatting

const scaled = (steps, zero) => value => {
  if (value === null) return '–';
  if (value === 0) return zero;
  const [size, unit] = steps.findLast(([size]) => value >= size) ?? steps[0];
  return Number((value / size).toPrecision(3)) + unit;
};
const count = scaled([[1, ''], [1e3, 'k'], [1e6, 'M'], [1e9, 'G']], '0');
const bytes = scaled([[1, ' B'], [2 ** 10, ' KiB'], [2 ** 20, ' MiB'], [2 ** 30, ' GiB'], [2 ** 40, ' TiB']], '0 B');
const time = scaled([[1e-6, ' µs'], [1e-3, ' ms'], [1, ' s'], [60, ' min'], [3600, ' h'], [86400, ' d']], '0 s');
const percent = value => value === null ? '–' : Number((value * 100).toFixed(1)) + '%';

// ---- charts: `read` returns the headline, and the latest value of each line or the bars

function readShards(interval) {
  const cpu = interval.ratesBy('basalt_shard_cpu_seconds_total', 'shard');
  const commands = interval.ratesBy('basalt_shard_commands_total', 'shard'), total = interval.rate('basalt_shard_commands_total');
  const shares = [...commands.values()].map(rate => total ? rate / total : 0);
  const [busiest, load] = [...cpu].reduce((a, b) => b[1] > a[1] ? b : a, ['–', 0]);
  return [`busiest: shard ${busiest}, ${percent(load)} CPU`, [...cpu.values()], shares];
}

const CHARTS = {
  throughput: {lines: ['commands/s', 'errors/s'], format: count, read(interval) {
    const commands = interval.rate('redis_commands_processed_total');
    return [`${count(commands)} commands/s`, commands, interval.rate('redis_total_error_replies')];
  }},
  latency: {lines: ['p50', 'p99'], format: time, read(interval) {
    const median = interval.latency(0.5), tail = interval.latency(0.99);
    return [`p50 ${time(median)}, p99 ${time(tail)}`, median, tail];
  }},
  hits: {lines: ['hits among reads'], format: percent, max: 1, read(interval) {
    const hits = interval.rate('redis_keyspace_hits_total'), reads = hits + interval.rate('redis_keyspace_misses_total');
    const ratio = reads ? hits / reads : null;
    return [`${percent(ratio)}, ${count(interval.rate('redis_evicted_keys_total'))} evictions/s`, ratio];
  }},
  memory: {lines: ['used', 'resident', 'maxmemory'], format: bytes, unit: 2 ** 20, read({now}) {
    const used = now.sum('redis_memory_used_bytes'), limit = now.sum('redis_memory_max_bytes') || null;
    return [bytes(used) + (limit ? ` of ${bytes(limit)}` : ', no limit'), used, now.sum('redis_memory_used_rss_bytes'), limit];
  }},
  shards: {lines: ['CPU', 'share of commands'], format: percent, max: 1, isBars: true, read: readShards},
  stops: {lines: ['stops of all shards/s'], format: count, read(interval) {
    const stops = interval.rate('basalt_global_stops_total');
    return [`${count(stops)}/s, ${percent(interval.rate('basalt_global_stops_seconds_total'))} of the time`, stops];
  }},
};

function createChart(id, {lines, format, max, isBars, unit = 1}) {
  const age = seconds => seconds < 0 ? `−${Math.round(-seconds)} s` : 'now';
  const datasets = lines.map((label, i) =>
    ({label, data: [], borderColor: COLORS[i], backgroundColor: COLORS[i], borderWidth: isBars ? 0 : 1.5, pointRadius: 0}));
  return new Chart(document.querySelector(`#${id} canvas`), {
    type: isBars ? 'bar' : 'line',
    data: {datasets},
    options: {
      animation: false,
      maintainAspectRatio: false,
      interaction: {mode: 'index', intersect: false},
      plugins: {
        legend: {position: 'bottom', labels: {boxWidth: 10, boxHeight: 10}},
        tooltip: {callbacks: {
          title: ([item]) => isBars ? `shard ${item.label}` : age(item.parsed.x),
          label: item => `${item.dataset.label}: ${format(item.parsed.y === null ? null : item.parsed.y * unit)}`,
        }},
      },
      scales: {
        x: {grid: {display: false}, ...isBars ? {} : {type: 'linear', min: -HISTORY_S, max: 0, ticks: {stepSize: 30, callback: age}}},
        y: {min: 0, max, ticks: {maxTicksLimit: 5, callback: value => format(value * unit)}},
      },
    },
  });
}

function updateChart(id, interval) {
  const {chart, read, isBars, unit = 1} = CHARTS[id], [headline, ...values] = read(interval);
  document.querySelector(`#${id} p`).textContent = headline;
  if (isBars) chart.data.labels = values[0].map((_, shard) => shard);
  chart.data.datasets.forEach((dataset, i) => {
    dataset.data = isBars ? values[i] : [
      ...dataset.data.map(({x, y}) => ({x: x - interval.seconds, y})).filter(({x}) => x >= -HISTORY_S),
      {x: 0, y: values[i] === null ? null : values[i] / unit},
    ];
  });
  chart.update();
}

// ---- tables: each returns rows of a term, a text and whether it is a problem

const TABLES = {
  persistence(now) {
    if (!now.all('redis_aof_enabled').length) return [['Data', 'none on a sentinel']];
    const status = (ok, running) => !now.sum(ok) ? ['failed', true] : [now.sum(running) ? 'running' : 'ok'];
    const age = now.sum('basalt_server_time_seconds') - now.sum('redis_rdb_last_save_timestamp_seconds');
    const isWritable = now.sum('redis_aof_last_write_status');
    return [
      ['Snapshot', ...status('redis_rdb_last_bgsave_status', 'redis_rdb_bgsave_in_progress')],
      ['Not in a snapshot', `${count(now.sum('redis_rdb_changes_since_last_save'))} changes in ${time(Math.max(0, Math.round(age)))}`],
      ...now.sum('redis_aof_enabled') ? [
        ['AOF', isWritable ? bytes(now.sum('redis_aof_current_size_bytes')) : 'cannot be written', !isWritable],
        ['AOF rewrite', ...status('redis_aof_last_bgrewrite_status', 'redis_aof_rewrite_in_progress')],
      ] : [['AOF', 'off']],
    ];
  },
  replication(now) {
    const offset = now.sum('redis_master_repl_offset'), lags = now.all('redis_connected_slave_lag_seconds');
    const rows = [
      ...now.all('redis_master_link_up').map(link => [`Primary ${link.master_host}:${link.master_port}`,
        link.value ? `up, last data ${time(now.sum('redis_master_last_io_seconds_ago'))} ago` :
          now.sum('redis_master_sync_in_progress') ? 'syncing' : 'down', !link.value]),
      ...now.all('redis_connected_slave_offset_bytes').map((replica, i) => [`Replica ${replica.slave_ip}:${replica.slave_port}`,
        replica.slave_state === 'online' ? `lag ${bytes(Math.max(0, offset - replica.value))}, ${time(lags[i].value)}` : 'syncing']),
      ...now.all('redis_sentinel_master_status').map(primary =>
        [primary.master_name, `${primary.master_address}, ${primary.master_status}`, !primary.value]),
    ];
    return rows.length ? rows : [['Replicas', 'none']];
  },
  cluster(now) {
    if (!now.sum('redis_cluster_enabled')) return [['Cluster mode', 'off']];
    const isUp = now.sum('redis_cluster_state'), served = now.sum('redis_cluster_slots_ok');
    return [
      ['Cluster', `${isUp ? 'up' : 'down'}, ${served} of ${SLOTS} slots served`, !isUp || served < SLOTS],
      ...now.all('basalt_cluster_node_slots').map(owner => [owner.myself === '1' ? 'This node' : owner.node, `${owner.value} slots`]),
    ];
  },
};

function updateTable(id, now) {
  const element = (tag, textContent, isBad) => Object.assign(document.createElement(tag), {textContent, className: isBad ? 'bad' : ''});
  const rows = TABLES[id](now).flatMap(([term, text, isBad]) => [element('dt', term), element('dd', text, isBad)]);
  document.querySelector(`#${id} dl`).replaceChildren(...rows);
}

// ---- polling

function showState(textContent, isBad, isStale) {
  Object.assign(document.getElementById('state'), {textContent, className: isBad ? 'bad' : ''});
  document.querySelector('main').className = isStale ? 'stale' : '';
}

function showServer(now) {
  const [info] = now.all('redis_instance_info'), [{status}] = now.all('basalt_health_info');
  const role = {master: 'primary', slave: 'replica'}[info.role] ?? info.redis_mode;
  showState(status === 'ok' ? 'ready' : status.replaceAll('-', ' '), status !== 'ok', false);
  document.getElementById('server').textContent = [
    info.basalt_version, `${role} on port ${info.tcp_port}`, `${now.sum('basalt_shards')} shards`, `${count(now.sum('redis_db_keys'))} keys`,
    `${count(now.sum('redis_connected_clients'))} clients`, `up ${time(now.sum('redis_uptime_in_seconds'))}`,
  ].join(' · ');
}

async function scrape() {
  const response = await fetch('metrics', {signal: AbortSignal.timeout(TIMEOUT_MS)}).catch(() => null);
  const text = await response?.text().catch(() => null);
  if (response?.ok && text) return new Scrape(text);
  showState(text?.trim() || 'unreachable', true, true);
  return null;
}

async function poll(before) {
  const now = await scrape();
  setTimeout(poll, POLL_MS, now ?? before);
  if (!now) return;
  showServer(now);
  for (const id in TABLES) updateTable(id, now);
  if (before) for (const id in CHARTS) updateChart(id, new Interval(before, now));
}

Chart.defaults.color = '#78828f'; // readable on light and dark
Chart.defaults.borderColor = '#8883';
for (const id in CHARTS) CHARTS[id].chart = createChart(id, CHARTS[id]);
poll(null);
