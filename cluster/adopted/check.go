package adopted

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// checkInterval is how often a node checks the stores from which it serves layers. checkTimeout limits one check, on
	// this or another node.
	checkInterval = 30 * time.Second
	checkTimeout  = 5 * time.Second
	// sampleLayers is the number of layers used to identify a store. maxRequestKeys limits the keys that one node may ask
	// another to check.
	sampleLayers   = 8
	maxRequestKeys = 16
	// layerFolder is the prefix under which distribution stores layers.
	layerFolder = blobs.OldFolder + "blobs/"
)

// Run periodically checks that this node can read the stores from which layers are served. It returns nil when ctx is
// canceled.
func (s *Stores) Run(ctx context.Context) error {
	for wait := time.Second; pace.Wait(ctx, wait); wait = checkInterval { // The first check is early, but leaves time to replay the log.
		rows, _ := s.rows(ctx) // Other checks report an unreadable state.
		for _, row := range rows {
			if row.GetServed().GetBlobs() == 0 {
				s.setError(s.unreadable, row.Name, nil)
				continue
			}
			health.Progress(ctx)
			_, _ = s.checkStore(ctx, row.Name) // checkStore records its error.
		}
		health.Done(ctx, s.Check(ctx), time.Now().Add(pace.Next(checkInterval)))
	}
	return nil
}

// Check returns the errors of the stores that this node could not read at their last check. It performs no I/O.
func (s *Stores) Check(context.Context) error { return s.joinErrors(s.unreadable) }

// Unreadable is like Check, for the named store.
func (s *Stores) Unreadable(name string) error { return s.lastError(s.unreadable, name) }

// joinErrors returns the errors in one of the maps of s, ordered by store.
func (s *Stores) joinErrors(byStore map[string]error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []error
	for _, name := range slices.Sorted(maps.Keys(byStore)) {
		all = append(all, byStore[name])
	}
	return errors.Join(all...)
}

// checkStore returns the named store, with an error unless this node can read it and it is the right store (ADOPTED-2).
func (s *Stores) checkStore(ctx context.Context, name string) (*Store, error) {
	var known fingerprint
	err := s.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		known, err = fingerprintOf(v, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	store, err := s.lookup(name)
	if err == nil {
		err = store.checkFingerprint(ctx, known)
	}
	if len(known.served) > 0 && ctx.Err() == nil && s.setError(s.unreadable, name, err) {
		if err != nil {
			s.cfg.Log.ErrorContext(ctx, "this node cannot read an imported store: pulls of its layers fail on this node",
				"store", name, "error", err)
		} else {
			s.cfg.Log.InfoContext(ctx, "this node can read an imported store again", "store", name)
		}
	}
	return store, err
}

// fingerprint identifies a store by its known locations and a sample of the layers served from it. A new store has
// neither.
type fingerprint struct {
	places []string
	served []meta.AdoptedBlob
	// leftover is a sample of the objects that remain after a migration. It is set only if no layers are served.
	leftover []meta.AdoptedBlob
}

func fingerprintOf(v *meta.View, name string) (fingerprint, error) {
	row, err := v.AdoptedStore(name)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return fingerprint{}, nil
	}
	served, _, err := v.ServedFrom(name, "", sampleLayers) // A storage error from the previous call is returned again here.
	known := fingerprint{places: row.GetPlaces(), served: served}
	if err != nil || len(served) > 0 {
		return known, err
	}
	unused, _, _, err := v.Condemned(name, "", sampleLayers)
	for _, o := range unused {
		known.leftover = append(known.leftover, meta.AdoptedBlob{Blob: &metav1.Blob{Key: o.Key, Size: o.GetSize()}})
	}
	return known, err
}

// Right returns an error if the store cannot be read or is not the store to which the state in v refers.
func (s *Store) Right(ctx context.Context, v *meta.View) error {
	known, err := fingerprintOf(v, s.Name)
	if err != nil {
		return err
	}
	return s.checkFingerprint(ctx, known)
}

func (s *Store) checkFingerprint(ctx context.Context, want fingerprint) error {
	served, knownPlace := want.served, s.isAt(want.places)
	if len(served) == 0 && !knownPlace { // Importing from another registry's store would delete the tags that it lacks.
		served = want.leftover
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, b := range served {
		switch err := s.checkReadable(ctx, b.GetKey(), b.GetSize()); {
		case err == nil:
			return nil
		case !errors.Is(err, blobs.ErrNotFound) && b.GetKey() == served[len(served)-1].GetKey(), errors.Is(err, blobs.ErrUnavailable):
			return fmt.Errorf("store %s (%s) cannot be read: %w", s.Name, s.Place, err)
		}
	}
	if len(served) > 0 && !knownPlace {
		return fmt.Errorf("store %s (%s) has none of the layers that were imported from %s: check its location. "+
			"The store of a different registry needs a different name",
			s.Name, s.Place, strings.Join(want.places, ", "))
	}
	// Links remain even if the old registry or garbage collection has deleted every layer.
	folder := layerFolder
	if knownPlace {
		folder = blobs.OldFolder
	}
	switch objects, err := s.listFirst(ctx, folder, 1); {
	case err != nil && !errors.Is(err, blobs.ErrNotFound):
		return fmt.Errorf("store %s (%s) cannot be read: %w", s.Name, s.Place, err)
	case len(objects) == 0:
		return fmt.Errorf("store %s (%s) has nothing below %s: check that it is mounted and is distribution's rootdirectory. "+
			"For other layouts, such as zot and Quay, use `pontoon import registry`", s.Name, s.Place, folder)
	}
	return nil
}

// checkReadable opens an object, because listing and stat require different permissions from reading.
func (s *Store) checkReadable(ctx context.Context, key string, size int64) error {
	r, err := s.Blobs.Open(ctx, key, 0, min(size, 1))
	if err != nil {
		return err
	}
	return r.Close()
}

// listFirst returns up to n objects under a prefix.
func (s *Store) listFirst(ctx context.Context, folder string, n int) (objects []blobs.Object, err error) {
	for o, err := range s.Blobs.List(ctx, folder, "") {
		if err != nil {
			return nil, err
		}
		objects = append(objects, o)
		if len(objects) == n {
			break
		}
	}
	return objects, nil
}

// observation is one node's view of a store.
type observation struct {
	*clusterv1.LookAtAdoptedResponse
	node string
	// silent is true if the node did not respond.
	silent bool
}

// observe checks the store and the sizes of keys on this node.
func (s *Stores) observe(ctx context.Context, name string, keys []string) *clusterv1.LookAtAdoptedResponse {
	out := &clusterv1.LookAtAdoptedResponse{}
	if err := s.lastError(s.jobErrors, name); err != nil {
		out.Trouble = strings.ToValidUTF8(err.Error(), "?")
	}
	store, err := s.checkStore(ctx, name)
	if store != nil {
		out.Place = store.Place
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for i := 0; i < len(keys) && err == nil; i++ {
		var size int64
		if size, err = store.Blobs.Stat(ctx, keys[i]); errors.Is(err, blobs.ErrNotFound) {
			size, err = -1, nil
		} else if err == nil {
			err = store.checkReadable(ctx, keys[i], size)
		}
		out.Sizes = append(out.Sizes, size)
	}
	if err != nil {
		out.Problem, out.Sizes = strings.ToValidUTF8(err.Error(), "?"), nil
	}
	return out
}

// observeAll returns the observations of all nodes, starting with this node's.
func (s *Stores) observeAll(ctx context.Context, name string, keys []string) []observation {
	var peers []Peer
	if s.cfg.Peers != nil {
		peers = s.cfg.Peers(ctx)
	}
	all := make([]observation, 1+len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		all[1+i] = observation{node: p.Name, silent: true}
		if p.Conn == nil {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, checkTimeout+time.Second)
			defer cancel()
			request := &clusterv1.LookAtAdoptedRequest{Store: name, Keys: keys}
			seen, err := clusterv1.NewAdoptedServiceClient(p.Conn).LookAtAdopted(ctx, request)
			all[1+i] = observation{seen, p.Name, err != nil}
		})
	}
	all[0] = observation{LookAtAdoptedResponse: s.observe(ctx, name, keys), node: s.cfg.Node}
	wg.Wait()
	return all
}

// agreedLocations returns the locations that the nodes have configured for a store. It fails unless all responding nodes
// can read the store and see the same layers.
func (s *Stores) agreedLocations(ctx context.Context, name string) (places []string, err error) {
	reject := func(format string, args ...any) error {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, format, args...)
	}
	store, err := s.checkStore(ctx, name)
	if err != nil {
		return nil, reject("node %s: %v", s.cfg.Node, err)
	}
	listing, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	objects, err := store.listFirst(listing, layerFolder, sampleLayers)
	if err != nil {
		return nil, reject("node %s: store %s (%s) cannot be listed: %v", s.cfg.Node, name, store.Place, err)
	}
	var keys []string
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	all := s.observeAll(ctx, name, keys)
	for _, seen := range all {
		switch {
		case seen.silent: // The node checks the store itself when it returns.
		case seen.GetProblem() != "":
			return nil, reject("node %s: %s", seen.node, seen.GetProblem())
		case !slices.Equal(seen.GetSizes(), all[0].GetSizes()):
			return nil, reject("store %s: node %s sees different layers in %s than node %s in %s; "+
				"every node needs the same bucket or mount",
				name, seen.node, seen.GetPlace(), s.cfg.Node, store.Place)
		case !slices.Contains(places, seen.GetPlace()):
			places = append(places, seen.GetPlace())
		}
	}
	return places, nil
}

// MayBeLost returns nil if an object of size bytes that is missing or corrupt on this node may be marked lost, and
// otherwise the reason why it may not (ADOPTED-2).
func (s *Stores) MayBeLost(ctx context.Context, name, key string, size int64) error {
	all := s.observeAll(ctx, name, []string{key})
	if problem := all[0].GetProblem(); problem != "" {
		return errors.New(problem)
	}
	has := func(seen observation) bool { return slices.Equal(seen.GetSizes(), []int64{size}) }
	if i := slices.IndexFunc(all, has); i > 0 {
		return fmt.Errorf("store %s: node %s has %s in %s, but this node does not find it in %s",
			name, all[i].node, key, all[i].GetPlace(), all[0].GetPlace())
	}
	return nil
}

// Serve registers the gRPC service through which other nodes query this node's stores.
func (s *Stores) Serve(to grpc.ServiceRegistrar) {
	clusterv1.RegisterAdoptedServiceServer(to, service{stores: s})
}

type service struct {
	clusterv1.UnimplementedAdoptedServiceServer
	stores *Stores
}

// LookAtAdopted implements AdoptedService.
func (s service) LookAtAdopted(ctx context.Context, req *clusterv1.LookAtAdoptedRequest) (*clusterv1.LookAtAdoptedResponse, error) {
	if n := len(req.GetKeys()); n > maxRequestKeys {
		return nil, status.Errorf(codes.InvalidArgument, "got %d keys, expected at most %d", n, maxRequestKeys)
	}
	return s.stores.observe(ctx, req.GetStore(), req.GetKeys()), nil
}

// Problems returns one sentence for each node that does not respond or cannot read the store, and for an error that
// blocks the leader's job.
func (s *Stores) Problems(ctx context.Context, name string) (out []string) {
	for _, seen := range s.observeAll(ctx, name, nil) {
		switch {
		case seen.silent:
			out = append(out, fmt.Sprintf("node %s is not responding", seen.node))
		case seen.GetProblem() != "":
			out = append(out, fmt.Sprintf("node %s: %s", seen.node, seen.GetProblem()))
		case seen.GetTrouble() != "":
			out = append(out, fmt.Sprintf("node %s, the leader, will retry: %s", seen.node, seen.GetTrouble()))
		}
	}
	return out
}

// Figures holds statistics over all imported stores, as known to this node.
type Figures struct {
	// Served, Unverified and Lost count layers. Exposed counts the layers served from stores that are not decommissioned,
	// which the old registry could still delete.
	Served, Unverified, Lost, Exposed int64
	// Unreadable counts the stores that this node cannot read. Stuck counts the stores for which its leader job is
	// failing.
	Unreadable, Stuck int
}

// Figures returns the statistics without contacting other nodes.
func (s *Stores) Figures() (f Figures) {
	rows, _ := s.rows(context.Background()) // Other metrics report an unreadable state.
	for _, row := range rows {
		f.Served += row.GetServed().GetBlobs()
		f.Unverified += row.GetUnverified().GetBlobs()
		f.Lost += row.GetFaulty().GetBlobs()
		if !row.IsGivenUp {
			f.Exposed += row.GetServed().GetBlobs()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f.Unreadable, f.Stuck = len(s.unreadable), len(s.jobErrors)
	return f
}
