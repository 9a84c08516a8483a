deniedCalls: [{method: ImportCredentials}, {method: ListImportedCredentials}]
