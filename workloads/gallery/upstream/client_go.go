// client-go's leader elector with ReleaseOnCancel, and durations in the usual ratio of 15:10:2.
package main

import (
	"context"
	"crypto/rand"
	"fencepost"
	"fmt"
	"strings"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/clientcmd"
	election "k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// A lease tells the campaign in its context about each attempt. A read that no write follows is a refusal.
type lease struct{ resourcelock.LeaseLock }

func (l *lease) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	fencepost.CampaignOf(ctx).Requesting()
	record, raw, err := l.LeaseLock.Get(ctx)
	if err == nil {
		fencepost.CampaignOf(ctx).Refused()
	}
	return record, raw, err
}

func (l *lease) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	fencepost.CampaignOf(ctx).Requesting()
	return l.LeaseLock.Update(ctx, record)
}

func main() {
	fencepost.Run("client-go leaderelection", func(setup fencepost.Setup) (fencepost.Lock, error) {
		config, err := clientcmd.RESTConfigFromKubeConfig(fmt.Append(nil, setup.Params["kubeconfig"]))
		if err != nil {
			return nil, err
		}
		config.QPS = -1                                  // The default is meant for leases five times as long.
		electors := map[string]*election.LeaderElector{} // Each remembers how long its Lease has been unchanged.
		run := func(ask fencepost.Ask, campaign *fencepost.Campaign) (err error) {
			ttl, name := ask.TTL.Truncate(time.Second), fmt.Sprint(ask.Key, ask.TTL)
			lead := func(ctx context.Context) { fencepost.CampaignOf(ctx).Lead(ctx, &fencepost.Held{TTL: ttl}) }
			if electors[name] == nil {
				lock := &lease{resourcelock.LeaseLock{Client: coordination.NewForConfigOrDie(config)}}
				lock.LeaseMeta, lock.LockConfig.Identity = meta.ObjectMeta{Namespace: "default", Name: strings.ToLower(ask.Key)}, rand.Text()
				electors[name], err = election.NewLeaderElector(election.LeaderElectionConfig{
					Lock: lock, LeaseDuration: ttl, RenewDeadline: ttl * 10 / 15, RetryPeriod: ttl * 2 / 15, ReleaseOnCancel: true,
					Callbacks: election.LeaderCallbacks{OnStartedLeading: lead, OnStoppedLeading: func() {}},
				})
			}
			electors[name].Run(campaign.Context)
			return err
		}
		return fencepost.Elector{Setup: setup, Promise: map[string]any{"fence": false, "min_ttl": "3s"}, Run: run}, nil
	})
}
