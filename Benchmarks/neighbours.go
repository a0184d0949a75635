// The two clients of neighbours.py: a steady one, and a neighbour that sends as much of one kind as it can.
// Each prints one line of JSON. It needs Debian's golang-go and golang-etcd-server-dev.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
)

var (
	endpoints   = flag.String("endpoints", "", "host:port, separated by commas")
	certificate = flag.String("certificate", "", "the certificate of the members")
	token       = flag.String("token", "", "the token of the user")
	role        = flag.String("role", "steady", "steady, fill, or the name of a load")
	duration    = flag.Duration("duration", 10*time.Second, "")
	connections = flag.Int("connections", 100, "of the neighbour")

	secure         = &tls.Config{RootCAs: x509.NewCertPool()}
	done, failures int64
	lastFailure    atomic.Value
)

const (
	steadyRate = 500
	storedKeys = 50000
)

var prefix, prefixEnd = []byte("/stored/"), []byte("/stored0")

func dial(number int) *grpc.ClientConn {
	addresses := strings.Split(*endpoints, ",")
	connection, err := grpc.Dial(addresses[number%len(addresses)], grpc.WithBlock(),
		grpc.WithTransportCredentials(credentials.NewTLS(secure)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.CallCustomCodec(discarding{})))
	if err != nil {
		log.Fatal(err)
	}
	return connection
}

// discarding does not decode large responses, so that the client leaves the processors to the members.
type discarding struct{}

func (discarding) String() string { return "proto" }

func (discarding) Marshal(message interface{}) ([]byte, error) {
	if encoded, ok := message.([]byte); ok {
		return encoded, nil
	}
	return message.(interface{ Marshal() ([]byte, error) }).Marshal()
}

func (discarding) Unmarshal(data []byte, message interface{}) error {
	if message == nil || len(data) > 1000 {
		return nil
	}
	return message.(interface{ Unmarshal([]byte) error }).Unmarshal(data)
}

func count(ctx context.Context, err error) {
	if err == nil {
		atomic.AddInt64(&done, 1)
	} else if ctx.Err() == nil {
		atomic.AddInt64(&failures, 1)
		lastFailure.Store(err.Error())
	}
}

func putOp(key string, value []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: value}}}
}

func fill(ctx context.Context) {
	kv := pb.NewKVClient(dial(0))
	for first := 0; first < storedKeys; first += 100 {
		txn := &pb.TxnRequest{}
		for number := first; number < first+100; number++ {
			txn.Success = append(txn.Success, putOp(fmt.Sprintf("%s%06d", prefix, number), make([]byte, 400)))
		}
		if _, err := kv.Txn(ctx, txn); err != nil {
			log.Fatal(err)
		}
	}
}

// steady puts and gets at a fixed rate, and renews a short lease. A latency counts from the time when its call was due.
func steady(ctx context.Context, result map[string]interface{}) {
	members := []*grpc.ClientConn{dial(0), dial(1), dial(2)}
	leases := pb.NewLeaseClient(members[0])
	lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 2})
	if err != nil {
		log.Fatal(err)
	}
	renewals, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		log.Fatal(err)
	}
	var expired int32
	go func() {
		for ; renewals.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}) == nil; time.Sleep(600 * time.Millisecond) {
			if renewed, err := renewals.Recv(); err != nil || renewed.TTL <= 0 {
				atomic.StoreInt32(&expired, 1)
			}
		}
	}()
	latencies := make([]float64, int(duration.Seconds()*steadyRate))
	var calls sync.WaitGroup
	start := time.Now()
	for number := range latencies {
		due := start.Add(time.Duration(number) * time.Second / steadyRate)
		time.Sleep(time.Until(due))
		calls.Add(1)
		go func(number int) {
			defer calls.Done()
			kv, key := pb.NewKVClient(members[number%3]), []byte(fmt.Sprint("/steady/", number%100))
			var err error
			if number%2 == 0 {
				_, err = kv.Put(ctx, &pb.PutRequest{Key: key, Value: make([]byte, 100)})
			} else {
				_, err = kv.Range(ctx, &pb.RangeRequest{Key: key})
			}
			latencies[number] = time.Since(due).Seconds() * 1000
			count(context.Background(), err)
		}(number)
	}
	calls.Wait()
	sort.Float64s(latencies)
	result["p99"], result["max"] = latencies[len(latencies)*99/100], latencies[len(latencies)-1]
	result["expired"] = atomic.LoadInt32(&expired) == 1
}

type load func(ctx context.Context, number int)

// unary keeps so many calls open on each connection.
func unary(method string, request interface{ Marshal() ([]byte, error) }, streams int) load {
	encoded, _ := request.Marshal()
	return func(ctx context.Context, number int) {
		connection := dial(number)
		for stream := 0; stream < streams; stream++ {
			go func() {
				for ctx.Err() == nil {
					count(ctx, connection.Invoke(ctx, method, encoded, nil))
				}
			}()
		}
	}
}

// watching creates watchers of one key, and writes that key.
func watching(watchers, valueBytes int, reads bool) load {
	return func(ctx context.Context, number int) {
		stream, err := pb.NewWatchClient(dial(number)).Watch(ctx)
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			for reads && stream.RecvMsg(nil) == nil {
			}
		}()
		for watcher := 0; watcher < watchers; watcher++ {
			stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
				CreateRequest: &pb.WatchCreateRequest{Key: []byte("/hot")}}})
		}
		if number%10 == 0 {
			unary(kv+"Put", &pb.PutRequest{Key: []byte("/hot"), Value: make([]byte, valueBytes)}, 4)(ctx, number)
		}
	}
}

func gateway(path string, request map[string][]byte) load {
	body, _ := json.Marshal(request)
	return func(ctx context.Context, number int) {
		addresses := strings.Split(*endpoints, ",")
		client := http.Client{Transport: &http.Transport{TLSClientConfig: secure}}
		for ctx.Err() == nil {
			post, _ := http.NewRequestWithContext(ctx, "POST", "https://"+addresses[number%len(addresses)]+path, bytes.NewReader(body))
			post.Header.Set("Authorization", *token)
			response, err := client.Do(post)
			if err == nil {
				_, err = io.Copy(io.Discard, response.Body)
				response.Body.Close()
				if response.StatusCode != 200 {
					err = fmt.Errorf("status %d", response.StatusCode)
				}
			}
			count(ctx, err)
		}
	}
}

const kv = "/etcdserverpb.KV/"

func loads() map[string]load {
	list := &pb.RangeRequest{Key: prefix, RangeEnd: prefixEnd}
	compare := &pb.Compare{Key: prefix, RangeEnd: prefixEnd, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Version{}}
	return map[string]load{
		"small-puts":   unary(kv+"Put", &pb.PutRequest{Key: []byte("/noisy"), Value: make([]byte, 100)}, 20),
		"medium-puts":  unary(kv+"Put", &pb.PutRequest{Key: []byte("/noisy"), Value: make([]byte, 50000)}, 4),
		"large-puts":   unary(kv+"Put", &pb.PutRequest{Key: []byte("/noisy"), Value: make([]byte, 1000000)}, 1),
		"deletes":      unary(kv+"DeleteRange", &pb.DeleteRangeRequest{Key: []byte("/noisy")}, 20),
		"pages":        unary(kv+"Range", &pb.RangeRequest{Key: prefix, RangeEnd: prefixEnd, Limit: 2000}, 2),
		"lists":        unary(kv+"Range", list, 1),
		"sorted-lists": unary(kv+"Range", &pb.RangeRequest{Key: prefix, RangeEnd: prefixEnd, Limit: 20000, SortOrder: pb.RangeRequest_DESCEND}, 1),
		"list-txns":    unary(kv+"Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: list}}}}, 1),
		"compares":     unary(kv+"Txn", &pb.TxnRequest{Compare: []*pb.Compare{compare, compare, compare, compare}, Success: []*pb.RequestOp{putOp("/noisy", nil)}}, 2),
		"watchers":     watching(500, 100, true),
		"unread":       watching(10, 500000, false),
		"json-puts":    gateway("/v3/kv/put", map[string][]byte{"key": []byte("/noisy"), "value": make([]byte, 1000000)}),
		"json-lists":   gateway("/v3/kv/range", map[string][]byte{"key": prefix, "range_end": prefixEnd}),
	}
}

func main() {
	flag.Parse()
	authority, err := os.ReadFile(*certificate)
	if err != nil || !secure.RootCAs.AppendCertsFromPEM(authority) {
		log.Fatal("no certificate: ", err)
	}
	ctx := metadata.AppendToOutgoingContext(context.Background(), "token", *token)
	result := map[string]interface{}{}
	switch *role {
	case "fill":
		fill(ctx)
	case "steady":
		steady(ctx, result)
	case "none":
	default:
		ctx, cancel := context.WithTimeout(ctx, *duration)
		defer cancel()
		start := loads()[*role]
		for number := 0; number < *connections; number++ {
			go start(ctx, number)
		}
		<-ctx.Done()
	}
	result["done"], result["failures"], result["failure"] = atomic.LoadInt64(&done), atomic.LoadInt64(&failures), lastFailure.Load()
	json.NewEncoder(os.Stdout).Encode(result)
}
