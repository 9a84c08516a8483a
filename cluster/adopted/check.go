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
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// lookEvery is how often a node looks at the stores that it serves from; lookTime bounds a look, also another node's.
	lookEvery = 30 * time.Second
	lookTime  = 5 * time.Second
	// witnesses is how many layers tell a store; keysAsked bounds those that one node asks another for.
	witnesses = 8
	keysAsked = 16
	// layerFolder is where distribution keeps layers.
	layerFolder = blobs.OldFolder + "blobs/"
)

// Run looks now and then whether this node can read the stores that layers are served from, until ctx ends. It answers nil.
func (s *Stores) Run(ctx context.Context) error {
	for wait := time.Second; pace.Wait(ctx, wait); wait = lookEvery { // first soon, once the state has been replayed
		rows, _ := s.rows(ctx) // other checks tell of a state that cannot be read
		for _, row := range rows {
			if row.GetServed().GetBlobs() == 0 {
				s.note(s.unreadable, row.Name, nil)
				continue
			}
			_, _ = s.look(ctx, row.Name) // it notes its error
		}
	}
	return nil
}

// Check answers why this node could not read stores that layers are served from. It asks nobody.
func (s *Stores) Check(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []error
	for _, name := range slices.Sorted(maps.Keys(s.unreadable)) {
		all = append(all, s.unreadable[name])
	}
	return errors.Join(all...)
}

// look answers the store of that name if this node can read it now, and it is the right one (ADOPTED-2).
func (s *Stores) look(ctx context.Context, name string) (*Store, error) {
	var known signs
	err := s.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		known, err = signsOf(v, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	store, err := s.named(name)
	if err == nil {
		err = store.judge(ctx, known)
	}
	if len(known.served) > 0 && ctx.Err() == nil && s.note(s.unreadable, name, err) {
		if err != nil {
			s.cfg.Log.ErrorContext(ctx, "this node cannot read an imported store: pulls of its layers fail on this node", "store", name, "error", err)
		} else {
			s.cfg.Log.InfoContext(ctx, "this node can read an imported store again", "store", name)
		}
	}
	return store, err
}

// signs are what a store is known by: its places, and some of the layers that are served from it. A new one has neither.
type signs struct {
	places []string
	served []meta.AdoptedBlob
	// left are some objects that layers have left, once none is served.
	left []meta.AdoptedBlob
}

func signsOf(v *meta.View, name string) (signs, error) {
	row, err := v.AdoptedStore(name)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return signs{}, nil
	}
	served, _, err := v.ServedFrom(name, "", witnesses) // an error of the store sticks
	known := signs{places: row.GetPlaces(), served: served}
	if err != nil || len(served) > 0 {
		return known, err
	}
	unused, _, _, err := v.Condemned(name, "", witnesses)
	for _, o := range unused {
		known.left = append(known.left, meta.AdoptedBlob{Blob: &metav1.Blob{Key: o.Key, Size: o.GetSize()}})
	}
	return known, err
}

// Right answers why the store cannot be read, or is not the one that the state of v means.
func (s *Store) Right(ctx context.Context, v *meta.View) error {
	known, err := signsOf(v, s.Name)
	if err != nil {
		return err
	}
	return s.judge(ctx, known)
}

func (s *Store) judge(ctx context.Context, by signs) error {
	served, known := by.served, slices.Contains(by.places, s.Place)
	if len(served) == 0 && !known { // a pass over another registry's store would delete the tags that it lacks
		served = by.left
	}
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	for _, b := range served {
		switch err := s.readable(ctx, b.GetKey(), b.GetSize()); {
		case err == nil:
			return nil
		case !errors.Is(err, blobs.ErrNotFound) && b.GetKey() == served[len(served)-1].GetKey(), errors.Is(err, blobs.ErrUnavailable):
			return fmt.Errorf("store %s (%s) cannot be read: %w", s.Name, s.Place, err)
		}
	}
	if len(served) > 0 && !known {
		return fmt.Errorf("store %s (%s) has none of the layers that were imported from %s: check its location. The store of a different registry needs a different name",
			s.Name, s.Place, strings.Join(by.places, ", "))
	}
	// Where the old registry, or the collector, has deleted every layer, links are left.
	folder := layerFolder
	if known {
		folder = blobs.OldFolder
	}
	switch some, err := s.first(ctx, folder, 1); {
	case err != nil && !errors.Is(err, blobs.ErrNotFound):
		return fmt.Errorf("store %s (%s) cannot be read: %w", s.Name, s.Place, err)
	case len(some) == 0:
		return fmt.Errorf("store %s (%s) has nothing below %s: check that it is mounted and is distribution's rootdirectory. For other layouts, such as zot "+
			"and Quay, use `pontoon import registry`", s.Name, s.Place, folder)
	}
	return nil
}

// readable opens an object: to list or to stat it takes other rights.
func (s *Store) readable(ctx context.Context, key string, size int64) error {
	r, err := s.Blobs.Open(ctx, key, 0, min(size, 1))
	if err != nil {
		return err
	}
	return r.Close()
}

// first answers up to n objects of a folder.
func (s *Store) first(ctx context.Context, folder string, n int) (some []blobs.Object, err error) {
	for o, err := range s.Blobs.List(ctx, folder, "") {
		if err != nil {
			return nil, err
		}
		if some = append(some, o); len(some) == n {
			break
		}
	}
	return some, nil
}

// sight is what one node sees in a store.
type sight struct {
	*clusterv1.LookAtAdoptedResponse
	node string
	// silent: it did not answer.
	silent bool
}

// see answers what this node sees.
func (s *Stores) see(ctx context.Context, name string, keys []string) *clusterv1.LookAtAdoptedResponse {
	out := &clusterv1.LookAtAdoptedResponse{}
	if err := s.noted(s.trouble, name); err != nil {
		out.Trouble = strings.ToValidUTF8(err.Error(), "?")
	}
	store, err := s.look(ctx, name)
	if store != nil {
		out.Place = store.Place
	}
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	for i := 0; i < len(keys) && err == nil; i++ {
		var size int64
		if size, err = store.Blobs.Stat(ctx, keys[i]); errors.Is(err, blobs.ErrNotFound) {
			size, err = -1, nil
		} else if err == nil {
			err = store.readable(ctx, keys[i], size)
		}
		out.Sizes = append(out.Sizes, size)
	}
	if err != nil {
		out.Problem, out.Sizes = strings.ToValidUTF8(err.Error(), "?"), nil
	}
	return out
}

// ask answers what each node sees, this one first.
func (s *Stores) ask(ctx context.Context, name string, keys []string) []sight {
	var peers []Peer
	if s.cfg.Peers != nil {
		peers = s.cfg.Peers(ctx)
	}
	all := make([]sight, 1+len(peers))
	var asking sync.WaitGroup
	for i, p := range peers {
		all[1+i] = sight{node: p.Name, silent: true}
		if p.Conn == nil {
			continue
		}
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, lookTime+time.Second)
			defer cancel()
			seen, err := clusterv1.NewAdoptedServiceClient(p.Conn).LookAtAdopted(ctx, &clusterv1.LookAtAdoptedRequest{Store: name, Keys: keys})
			all[1+i] = sight{seen, p.Name, err != nil}
		})
	}
	all[0] = sight{LookAtAdoptedResponse: s.see(ctx, name, keys), node: s.cfg.Node}
	asking.Wait()
	return all
}

// agreed answers the places that the nodes have for a store, if all that answer read it and see the same layers there.
func (s *Stores) agreed(ctx context.Context, name string) (places []string, err error) {
	refuse := func(format string, args ...any) error {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, format, args...)
	}
	store, err := s.look(ctx, name)
	if err != nil {
		return nil, refuse("node %s: %v", s.cfg.Node, err)
	}
	listing, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	some, err := store.first(listing, layerFolder, witnesses)
	if err != nil {
		return nil, refuse("node %s: store %s (%s) cannot be listed: %v", s.cfg.Node, name, store.Place, err)
	}
	var keys []string
	for _, o := range some {
		keys = append(keys, o.Key)
	}
	all := s.ask(ctx, name, keys)
	for _, seen := range all {
		switch {
		case seen.silent: // it looks for itself when it is back
		case seen.GetProblem() != "":
			return nil, refuse("node %s: %s", seen.node, seen.GetProblem())
		case !slices.Equal(seen.GetSizes(), all[0].GetSizes()):
			return nil, refuse("store %s: node %s sees different layers in %s than node %s in %s; every node needs the same bucket or mount",
				name, seen.node, seen.GetPlace(), s.cfg.Node, store.Place)
		case !slices.Contains(places, seen.GetPlace()):
			places = append(places, seen.GetPlace())
		}
	}
	return places, nil
}

// MayBeLost answers why an object that is missing or wrong here, and should have size bytes, does not count as lost (ADOPTED-2).
func (s *Stores) MayBeLost(ctx context.Context, name, key string, size int64) error {
	all := s.ask(ctx, name, []string{key})
	if problem := all[0].GetProblem(); problem != "" {
		return errors.New(problem)
	}
	has := func(seen sight) bool { return slices.Equal(seen.GetSizes(), []int64{size}) }
	if i := slices.IndexFunc(all, has); i > 0 {
		return fmt.Errorf("store %s: node %s has %s in %s, but this node does not find it in %s", name, all[i].node, key, all[i].GetPlace(), all[0].GetPlace())
	}
	return nil
}

// Serve offers other nodes what this one sees.
func (s *Stores) Serve(to grpc.ServiceRegistrar) {
	clusterv1.RegisterAdoptedServiceServer(to, service{stores: s})
}

type service struct {
	clusterv1.UnimplementedAdoptedServiceServer
	stores *Stores
}

// LookAtAdopted implements AdoptedService.
func (s service) LookAtAdopted(ctx context.Context, req *clusterv1.LookAtAdoptedRequest) (*clusterv1.LookAtAdoptedResponse, error) {
	if n := len(req.GetKeys()); n > keysAsked {
		return nil, status.Errorf(codes.InvalidArgument, "got %d keys, expected at most %d", n, keysAsked)
	}
	return s.stores.see(ctx, req.GetStore(), req.GetKeys()), nil
}

// Problems says why nodes cannot read a store, and why the leader does not get on with it: a sentence each.
func (s *Stores) Problems(ctx context.Context, name string) (out []string) {
	for _, seen := range s.ask(ctx, name, nil) {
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

// Figures sum all adopted stores, as this node knows them.
type Figures struct {
	// Served, Unverified and Lost count layers. Exposed are those served from a store whose registry was not given up.
	Served, Unverified, Lost, Exposed int64
	// Unreadable counts the stores that this node cannot read, Stuck those with which it leads and does not get on.
	Unreadable, Stuck int
}

// Figures asks no other node.
func (s *Stores) Figures() (f Figures) {
	rows, _ := s.rows(context.Background()) // other figures tell of a state that cannot be read
	for _, row := range rows {
		f.Served += row.GetServed().GetBlobs()
		f.Unverified += row.GetUnverified().GetBlobs()
		if f.Lost += row.GetFaulty().GetBlobs(); !row.IsGivenUp {
			f.Exposed += row.GetServed().GetBlobs()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f.Unreadable, f.Stuck = len(s.unreadable), len(s.trouble)
	return f
}
