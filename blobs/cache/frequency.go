package cache

import "hash/maphash"

// frequency estimates how often each digest was requested recently, in constant memory. It is the TinyLFU sketch
// (Einziger, Friedman and Manes, 2017) with two counters per digest. It is not safe for concurrent use.
type frequency struct {
	seed     maphash.Seed
	counters [1 << 18]uint8
	// counted is the number of requests since the counters were last halved.
	counted int
}

func (f *frequency) estimate(digest string) uint8 {
	a, b := f.countersFor(digest)
	return min(*a, *b)
}

func (f *frequency) countersFor(digest string) (a, b *uint8) {
	h := maphash.String(f.seed, digest)
	return &f.counters[h%uint64(len(f.counters))], &f.counters[(h>>32)%uint64(len(f.counters))]
}

// count records a request. Counters are halved periodically so that past popularity fades, and more often if the cache
// has few layers.
func (f *frequency) count(digest string, layers int) {
	a, b := f.countersFor(digest)
	n := min(*a, *b, 14) + 1
	*a, *b = max(*a, n), max(*b, n)
	f.counted++
	if f.counted >= max(256, 8*layers) {
		f.counted = 0
		for i := range f.counters {
			f.counters[i] /= 2
		}
	}
}
