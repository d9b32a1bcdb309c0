package soak

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/conformance/target"
)

const (
	clusterStartTimeout = 5 * time.Minute
	clusterCloseTimeout = 30 * time.Second
)

// Soaks runs each disturbance on each target of the clusters. They run one at a time,
// because one cluster keeps a machine busy. It returns a result for each soak, including
// those that could not run, and returns soon after ctx ends.
func Soaks(ctx context.Context, clusters []target.Cluster, o target.SoakOptions) []report.Soak {
	var all []report.Soak
	for _, c := range clusters {
		if o.Disturbance != "" && !slices.Contains(c.Disturbances, o.Disturbance) {
			continue
		}
		all = append(all, soakCluster(ctx, &c, o)...)
	}
	return all
}

func soakCluster(ctx context.Context, c *target.Cluster, o target.SoakOptions) []report.Soak {
	start, cancel := context.WithTimeoutCause(ctx, cmp.Or(c.StartWithin, clusterStartTimeout), errors.New("the start of the cluster took too long"))
	running, err := c.Start(start)
	cancel()
	if err == nil && len(running.Instances) != len(c.Targets) {
		err = errors.Join(fmt.Errorf("Cluster.Start returned %d instances for %d targets", len(running.Instances), len(c.Targets)), closeCluster(ctx, running))
	}
	if err != nil {
		v := report.Failed
		if errors.Is(err, target.ErrAbsent) {
			v = report.NotApplicable
		}
		return skipAll(c, o, v, err.Error())
	}
	var all []report.Soak
	for n, name := range c.Disturbances {
		if o.Disturbance != "" && o.Disturbance != name {
			continue
		}
		for t := range c.Targets {
			if ctx.Err() != nil {
				all = append(all, skipOne(c, t, n, report.NotVerifiable, "the run ended before this soak: "+context.Cause(ctx).Error()))
				continue
			}
			one := o
			if len(running.Sole) > t && running.Sole[t] != "" {
				one.Consumers = 1
			}
			s := Soak(ctx, c.Targets[t], running.Instances[t], running.Disturbances(t)[n], one)
			if one.Consumers == 1 && o.Consumers != 1 {
				s.Notes = append([]string{running.Sole[t]}, s.Notes...)
			}
			all = append(all, s)
		}
	}
	if err := closeCluster(ctx, running); err != nil {
		last := &all[len(all)-1]
		last.Notes = append(last.Notes, fmt.Sprintf("the cluster did not stop cleanly: %v", err))
	}
	return all
}

func closeCluster(ctx context.Context, i *target.ClusterInstance) error {
	if i.Close == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clusterCloseTimeout)
	defer cancel()
	return i.Close(ctx)
}

// skipAll returns the results for a cluster whose soaks could not run. Each has the verdict v
// and the reason why.
func skipAll(c *target.Cluster, o target.SoakOptions, v report.Verdict, why string) []report.Soak {
	var all []report.Soak
	for n, name := range c.Disturbances {
		if o.Disturbance != "" && o.Disturbance != name {
			continue
		}
		for t := range c.Targets {
			all = append(all, skipOne(c, t, n, v, why))
		}
	}
	return all
}

func skipOne(c *target.Cluster, t, n int, v report.Verdict, why string) report.Soak {
	target := &c.Targets[t]
	return report.Soak{Target: target.Name, Broker: target.Broker, Disturbance: c.Disturbances[n], Basis: bench.Basis(target), Verdict: v, Reason: why}
}

// SelectClusters returns the clusters, reduced to the targets whose name or broker
// matches one of the globs. Without globs it returns all of them. A malformed glob
// returns path.ErrBadPattern.
func SelectClusters(clusters []target.Cluster, globs []string) ([]target.Cluster, error) {
	if len(globs) == 0 {
		return clusters, nil
	}
	var chosen []target.Cluster
	for _, c := range clusters {
		keep := make([]int, 0, len(c.Targets))
		for t := range c.Targets {
			for _, glob := range globs {
				name, err := path.Match(glob, c.Targets[t].Name)
				if err != nil {
					return nil, fmt.Errorf("%q: %w", glob, err)
				}
				if broker, _ := path.Match(glob, c.Targets[t].Broker); name || broker {
					keep = append(keep, t)
					break
				}
			}
		}
		if len(keep) > 0 {
			chosen = append(chosen, withTargets(c, keep))
		}
	}
	return chosen, nil
}

// withTargets returns c with only the targets at the indexes in keep.
func withTargets(c target.Cluster, keep []int) target.Cluster {
	all, start := c.Targets, c.Start
	c.Targets = make([]target.Target, len(keep))
	for i, t := range keep {
		c.Targets[i] = all[t]
	}
	c.Start = func(ctx context.Context) (*target.ClusterInstance, error) {
		running, err := start(ctx)
		if err != nil || len(running.Instances) != len(all) {
			return running, err
		}
		some := *running
		some.Instances, some.Sole = make([]*target.Instance, len(keep)), nil
		for i, t := range keep {
			some.Instances[i] = running.Instances[t]
			if len(running.Sole) > t {
				some.Sole = append(some.Sole, running.Sole[t])
			}
		}
		some.Disturbances = func(target int) []target.Disturbance { return running.Disturbances(keep[target]) }
		return &some, nil
	}
	return c
}
