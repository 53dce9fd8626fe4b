# Submits jobs to a Sidekiq worker and waits for the results: ruby sidekiq_client.rb, with REDIS_URL set.
require_relative "sidekiq_jobs"
require "sidekiq/api"

def result
  _, value = Sidekiq.redis { |redis| redis.brpop("results", timeout: 20) }
  value or raise "no result within 20 seconds"
end

def expect(expected, found)
  raise "expected #{expected.inspect}, found #{found.inspect}" unless expected == found
end

def wait_until
  200.times { yield ? return : sleep(0.05) }
  raise "waited 10 seconds in vain"
end

Double.perform_async(21)
expect "42", result

Double.perform_bulk((1..50).map { |number| [number] })
expect (1..50).map { |number| number * 2 }, 50.times.map { result.to_i }.sort

later = Double.perform_in(3600, 4)
expect [later], Sidekiq::ScheduledSet.new.map(&:jid)
Sidekiq::ScheduledSet.new.find_job(later).reschedule(Time.now + 0.2)
expect "8", result
expect 0, Sidekiq::ScheduledSet.new.size

FailOnce.perform_async("done")
expect "done at try 2", result

FailForEver.perform_async
wait_until { Sidekiq::DeadSet.new.size == 1 }
expect ["as asked"], Sidekiq::DeadSet.new.map { |job| job["error_message"] }

puts "sidekiq: ok"
