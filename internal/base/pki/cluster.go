package pki

// SetCluster notes of which cluster the holder is: its connections to other nodes
// say so from now on, and nodes of another cluster are refused.
func (c *Credentials) SetCluster(id string) { c.cluster.Store(&id) }

// Cluster returns what SetCluster was given last; empty before.
func (c *Credentials) Cluster() string {
	if id := c.cluster.Load(); id != nil {
		return *id
	}
	return ""
}
