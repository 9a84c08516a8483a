deniedCalls: [{method: ListRegions}, {method: AddRegions}, {method: RemoveRegion}, {method: DeclareRegionLost}]
