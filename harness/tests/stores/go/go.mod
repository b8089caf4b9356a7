module storetest

go 1.19

require fencepost v0.0.0

replace fencepost => ../../../../workloads/kits/go
