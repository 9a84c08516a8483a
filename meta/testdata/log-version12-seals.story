init version=12
term n=1
seal_batch {batch: "ab" through: 3 running: 2}
seal_batch {batch: "ab" through: 1}
request_cycle {delete_leftovers: true}
