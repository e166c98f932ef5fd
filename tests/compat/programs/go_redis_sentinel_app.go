// go-redis in Sentinel mode: writes to the primary, and reads from a replica. It follows the protocol of running.py.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	var sentinels []string
	for _, port := range strings.Fields(os.Getenv("APP_SENTINEL_PORTS")) {
		sentinels = append(sentinels, "127.0.0.1:"+port)
	}
	primary := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "cache", SentinelAddrs: sentinels})
	replica := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "cache", SentinelAddrs: sentinels, ReplicaOnly: true})
	ctx := context.Background()
	for number := 1; ; number++ {
		key := fmt.Sprint("key:", number)
		read := 0
		err := primary.Set(ctx, key, number, 0).Err()
		if err == nil {
			read, err = replica.Get(ctx, key).Int()
		}
		switch {
		case err != nil:
			fmt.Println("round error:", err)
			time.Sleep(200 * time.Millisecond)
		case read != number:
			fmt.Println("round wrong:", read)
		default:
			fmt.Println("round ok")
		}
	}
}
