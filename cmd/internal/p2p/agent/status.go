package agent

// Stats holds the counters of an Agent since its start.
type Stats struct {
	// Layer bytes: downloaded from peers and from the registry, served from a complete copy in the cache, and sent to peers.
	FromPeers    int64 `json:"bytesFromPeers"`
	FromRegistry int64 `json:"bytesFromRegistry"`
	FromCache    int64 `json:"bytesFromCache"`
	ToPeers      int64 `json:"bytesToPeers"`
	// Served counts the layers that the runtime got completely. Failed counts those that it had to get from the registry.
	Served int64 `json:"layersServed"`
	Failed int64 `json:"layersFailed"`
	// Rejected counts requests without a valid ticket or pass.
	Rejected int64 `json:"requestsRejected"`
	// PeerFailures counts the parents that failed, including the CorruptChunks that sent wrong bytes.
	PeerFailures  int64 `json:"peerFailures"`
	CorruptChunks int64 `json:"corruptChunks"`
	// TrackerFailures counts failed announcements.
	TrackerFailures int64 `json:"trackerFailures"`
	// Depth is the number of peers between the agent and the registry or a complete copy, in the latest download.
	Depth int `json:"depth"`
}

// Status is the state of an Agent, which the local listener serves at StatusPath.
type Status struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Zone     string `json:"zone,omitempty"`
	Address  string `json:"address"`
	Registry string `json:"registry"`
	// Enrolled is true while the agent has a valid credential. EnrollError is the error of the last login, if it failed.
	Enrolled    bool   `json:"enrolled"`
	EnrollError string `json:"enrollError,omitempty"`
	// Downloads is the number of layers that are being downloaded.
	Downloads int `json:"downloads"`
	// CacheBytes is the space that cached layers use, of at most CacheLimit. CacheFailing is true while the disk has errors.
	CacheBytes   int64 `json:"cacheBytes"`
	CacheLimit   int64 `json:"cacheLimit"`
	CacheFailing bool  `json:"cacheFailing"`
	Stats
}

// StatusPath is the path of the agent's status on the local listener.
const StatusPath = "/status"

// Status returns the agent's state. It takes the locks that downloads use, so it blocks if the agent is deadlocked.
func (a *Agent) Status() Status {
	c := a.cache.Figures()
	s := Status{
		ID: a.id, Name: a.cfg.Name, Zone: a.cfg.Zone, Address: a.cfg.Address, Registry: a.cfg.Registry, Enrolled: a.enrolled() != nil,
		CacheBytes: c.Bytes, CacheLimit: c.Limit, CacheFailing: c.Failing,
	}
	if err := a.enrollError.Load(); err != nil {
		s.EnrollError = (*err).Error()
	}
	a.locked(func() { s.Downloads, s.Stats = a.downloads, a.stats })
	return s
}
