# Sidekiq with one worker process.
require_relative "sidekiq_jobs"
require "sidekiq/api"
require "sidekiq/scheduled"

def result
  Sidekiq.redis { |redis| redis.brpop("results", timeout: 60) }&.last or raise "no result within a minute"
end

def expect(expected, found)
  raise "expected #{expected.inspect}, found #{found.inspect}" unless expected == found
end

# The worker looks for due jobs only every few seconds, so this process runs Sidekiq's scheduler too.
def make_due(job)
  job.reschedule(Time.now - 1)
  Sidekiq::Scheduled::Enq.new(*(Sidekiq::VERSION.to_i < 7 ? [] : [Sidekiq.default_configuration])).enqueue_jobs
end

def wait_for_job(set)
  sleep(0.02) until (job = set.new.first)
  job
end

def features(_)
  Double.perform_bulk((1..30).map { |number| [number] })
  expect (1..30).map { |number| number * 2 }, 30.times.map { result.to_i }.sort

  later = Double.perform_in(3600, 4)
  expect [later], Sidekiq::ScheduledSet.new.map(&:jid)
  make_due Sidekiq::ScheduledSet.new.find_job(later)
  expect "8", result
  expect 0, Sidekiq::ScheduledSet.new.size

  FailOnce.perform_async("done")
  make_due wait_for_job(Sidekiq::RetrySet)
  expect "done at try 2", result

  FailForEver.perform_async
  expect "as asked", wait_for_job(Sidekiq::DeadSet)["error_message"]
end

def work(count)
  count.times { |number| Double.perform_async(number) }
  expect count.times.map { |number| number * 2 }, count.times.map { result.to_i }.sort
end

$postponed = []

def postpone(count)
  count.times do |number|
    Double.perform_async(number)
    $postponed << Double.perform_in(86_400, "attachment " * 1000)
  end
  results = (1..count).lazy.map { Sidekiq.redis { |redis| redis.brpop("results", timeout: 10) } }.take_while(&:itself)
  puts (count.times.map { |number| number * 2 } - results.map { |_, value| value.to_i }.to_a).size
end

def audit(_)
  puts ($postponed - Sidekiq::ScheduledSet.new.map(&:jid)).size
end

spawn("sidekiq", "--require", "#{__dir__}/sidekiq_jobs.rb", in: File::NULL, out: :err)
$stdout.sync = true
$stdin.each_line do |line|
  name, count = line.split
  send(name, count.to_i)
  puts "#{name}: ok"
end
