init version=10
term n=1
request_scrub {scheduled: true}
request_scrub {}
request_scrub {}
note_scrub {pass: 4 problem: "the store is down"}
note_scrub {pass: 4 to {slice: 32} began: 5 totals {layers: 2 bytes: 9}}
note_scrub {pass: 4 from {slice: 32} to {slice: 64} began: 7 totals {layers: 1 repaired: 1}}
request_scrub {cancel: true}
