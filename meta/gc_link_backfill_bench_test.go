package meta

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// benchBody returns an image manifest of about 2 KiB, as a builder writes it.
func benchBody(n int, layer string) []byte {
	var layers []string
	for i := range 10 {
		layers = append(layers, desc(layer, fmt.Sprint("layer", n, i)))
	}
	return []byte(`{"schemaVersion":2,"mediaType":"` + MediaTypeImage + `","config":` + desc(configType, fmt.Sprint("config", n)) +
		`,"layers":[` + strings.Join(layers, ",") + `]}`)
}

// BenchmarkLinkWalk searches 100,000 bodies for those that the backfill must parse. One in a hundred has an optional
// layer.
func BenchmarkLinkWalk(b *testing.B) {
	const bodies = 100_000
	store, err := kv.Open(b.TempDir(), kv.Options{})
	if err != nil {
		b.Fatal(err)
	}
	defer func() { closed(b, store.Close()) }()
	batch := store.Batch()
	for n := range bodies {
		layer := layerType
		if n%100 == 0 {
			layer = mediaTypeForeign
		}
		value, err := encoding.Marshal(&metav1.ManifestBody{MediaType: MediaTypeImage, Body: benchBody(n, layer), Repositories: 1})
		closed(b, err)
		closed(b, batch.Set(digestKey(nil, rangeManifestBody, digestOf(fmt.Sprint(n))), value))
		if batch.Len() > 1<<20 {
			closed(b, batch.Commit())
			batch = store.Batch()
		}
	}
	closed(b, batch.Commit())
	s, err := Open(store)
	if err != nil {
		b.Fatal(err)
	}
	defer func() { closed(b, s.Close()) }()
	for b.Loop() {
		found, parsed := 0, 0
		for at, done := Digest(""), false; !done; {
			v := s.View()
			rows, next, end, _, err := v.Unlinked(at, 100, 2500)
			closed(b, err)
			v.Close()
			for _, r := range rows {
				facts, err := ParseManifest(r.MediaType, r.Body)
				closed(b, err)
				parsed += len(facts.Optional)
			}
			found, at, done = found+len(rows), next, end
		}
		if found != bodies/100 || parsed != bodies/10 {
			b.Fatalf("found %d bodies with %d layers", found, parsed)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N)/bodies, "µs/manifest")
}

// BenchmarkParseManifest parses an image with ten layers.
//
//test:bench
func BenchmarkParseManifest(b *testing.B) {
	body := benchBody(1, layerType)
	if !json.Valid(body) {
		b.Fatal("it is no JSON")
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := ParseManifest(MediaTypeImage, body); err != nil {
			b.Fatal(err)
		}
	}
}
