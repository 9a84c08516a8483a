package meta

import (
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// BenchmarkViewOfAManifestByTag measures the reads of a manifest GET by tag, for one image and for more than the cache
// holds.
//
//test:bench
func BenchmarkViewOfAManifestByTag(b *testing.B) {
	s, names := newState(b), make([]string, 10_000)
	mustApply(b, s, entryOf(b, 1, initCommands()...))
	for i := range names {
		names[i] = fmt.Sprint("p/r", i)
		mustApply(b, s, entryOf(b, 2+uint64(i), tagging(names[i], "latest", names[i], 1500)))
	}
	for _, images := range []int{1, len(names)} {
		b.Run(fmt.Sprint("images=", images), func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				v := s.View()
				if _, _, err := pull(v, names[i%images], "latest"); err != nil {
					b.Fatal(err)
				}
				v.Close()
			}
		})
	}
}

// BenchmarkViewOfAThousandTags measures one page of a tag list, with and without the rows.
//
//test:bench
func BenchmarkViewOfAThousandTags(b *testing.B) {
	s := newState(b)
	mustApply(b, s, entryOf(b, 1, initCommands()...))
	for i := range uint64(1000) {
		mustApply(b, s, entryOf(b, 2+i, tagging("r", fmt.Sprint("v", i), "m", 1)))
	}
	v := s.View()
	defer v.Close()
	for name, read := range map[string]func() error{
		"rows":  func() error { _, _, err := v.Tags("r", "", 1000); return err },
		"names": func() error { _, _, err := v.TagNames("r", "", 1000); return err },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				closed(b, read())
			}
		})
	}
}

// BenchmarkApplyTagWrites applies entries of 64 manifest pushes with a tag each.
//
//test:bench
func BenchmarkApplyTagWrites(b *testing.B) {
	s := newState(b)
	mustApply(b, s, entryOf(b, 1, initCommands()...))
	index := uint64(1)
	n := 0
	for b.Loop() {
		var cs []*metav1.Command
		for range 64 {
			n++
			cs = append(cs, &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
				Repository: fmt.Sprintf("p/r%d", n%50), Digest: digestOf(fmt.Sprint(n)).Bytes(), MediaType: MediaTypeImage,
				Body: make([]byte, 500), Size: 500, Tags: []string{fmt.Sprint("t", n%100)},
			}}})
		}
		index++
		mustApply(b, s, entryOf(b, index, cs...))
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(n), "µs/command")
}

// BenchmarkApplyPush applies the commands of a push in a new cluster: two uploads, and a manifest with these and six
// existing layers that moves a tag.
//
//test:bench
func BenchmarkApplyPush(b *testing.B) {
	store, err := kv.Open("state", kv.Options{Memory: kv.NewMemory()}) // with a node's buffers
	if err != nil {
		b.Fatal(err)
	}
	defer store.Close()
	s, err := Open(store)
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	first := initCommands()
	for _, c := range first {
		if c.GetInitCluster() != nil {
			c.GetInitCluster().Version = NewestVersion
		} else {
			c.GetOpenTerm().Settings.Trash = &metav1.Trash{Keep: hour}
		}
	}
	mustApply(b, s, entryOf(b, 1, first...))
	index, layers := uint64(1), make([][]byte, 8)
	b.ReportAllocs()
	for fresh := len(layers); b.Loop(); fresh = 2 {
		index++
		var cs []*metav1.Command
		for i := range fresh {
			id := fmt.Sprintf("%030x%02x", index, i)
			layers[i] = digestOf(id).Bytes()
			cs = append(cs, &metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{Id: id, Repository: "p/r", Algorithm: 1, Store: "main"}}},
				&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: &metav1.CommitUpload{
					Id: id, Repository: "p/r", Revision: index, Digest: layers[i], Size: 1, Key: "e1/" + id + "/a",
				}}})
		}
		cs = append(cs, &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
			Repository: "p/r", Digest: digestOf(fmt.Sprint(index)).Bytes(), MediaType: MediaTypeImage, Body: make([]byte, 1500), Size: 1500,
			Blobs: layers, Tags: []string{"latest"},
		}}})
		if results := mustApply(b, s, entryOf(b, index, cs...))[0]; results[len(cs)-1].GetRefusal() != nil {
			b.Fatal(results)
		}
	}
}
